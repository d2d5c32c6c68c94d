// Goals view: the conversions of a site, and the stories and sources that won them.

import { useEffect, useState } from "preact/hooks";
import { poll } from "../../live/poll";
import { requestList } from "../../live/site-list";
import { Menu } from "../../parts/menu";
import type { ViewProps } from "../../parts/problems";
import { Tabs } from "../../parts/tabs";
import { withPanel } from "../../state/address";
import { readableUrl } from "../../text/names";
import { type Goal, type Target, targetKey } from "./goal";
import "./goals.css";
import { GoalPicker } from "./picker";
import { type GoalChange, GoalDialog } from "./changes";
import { GoalReport } from "./report";
import { useIsEditor } from "../../state/settings";
import { hasSeveral } from "../../state/groups";
import { IS_SHARED_PAGE } from "../../live/token";

/** Name of the choice in the address. */
const PANEL = "goal";
const GOAL_BUTTONS = 4;
const POLL_MS = 10_000;

export function GoalsView(props: ViewProps) {
  // An open form belongs to its site.
  return <SiteGoals key={props.address.site} {...props} />;
}

function SiteGoals(props: ViewProps) {
  const { address, schema, navigate, onConnection } = props;
  const { site } = address;
  const isOne = !hasSeveral(site);
  const isEditor = useIsEditor(site) && isOne;
  const [isAdding, setAdding] = useState(false);
  const [change, setChange] = useState<GoalChange>();
  const { goals, problem, setGoals } = useGoals(site);
  const wanted = address.panels[PANEL];
  // A bookmark may name a goal that has been removed.
  const id = goals ? goals.find((goal) => goal.id === wanted)?.id : wanted;
  const goal = goals?.find((goal) => goal.id === id) ?? goals?.[0];
  // Without a goal there is no stream.
  useEffect(() => {
    if (goals?.length === 0) onConnection({ state: "connected" });
  }, [goals]);
  const choose = (id: string) => navigate(withPanel(PANEL, id));
  async function add(added: Target) {
    const all = await requestList<Goal>("goals", "POST", { site }, added);
    choose((all.find((other) => targetKey(other) === targetKey(added)) ?? all.at(-1))?.id ?? "");
    setGoals(all);
    setAdding(false);
  }
  return (
    <div class="view" data-testid="goals-view">
      <h1 class="hidden">Goals</h1>
      {!goals && <p role="status">{problem === undefined ? "Loading …" : `The goals cannot be read: ${problem}.`}</p>}
      {goals && !goal && !isEditor && (
        <p class="panel">
          {isOne
            ? "This site has no goals yet. An editor can add one."
            : "These sites have no goals yet. An editor can choose one site, and add one."}
        </p>
      )}
      {goals && isEditor && (isAdding || !goal) && (
        <GoalPicker
          site={site}
          schema={schema}
          goals={goals}
          onAdd={add}
          // The form stays if a colleague adds the first goal meanwhile.
          onInput={() => setAdding(true)}
          onCancel={goal && (() => setAdding(false))}
        />
      )}
      {goals && goal && !isAdding && (
        <div class="goal-head">
          <Tabs
            options={goals.map(({ id, name }) => [id, name])}
            buttons={GOAL_BUTTONS}
            value={goal.id}
            onChoose={choose}
          />
          <span class="muted wide-only">{isOne ? <TargetText goal={goal} /> : "Goals of the same name add up"}</span>
          {isEditor && (
            <>
              <button
                type="button"
                class="quiet-button"
                aria-haspopup="dialog"
                onClick={() => setChange({ subject: "steps", goal })}
              >
                {goal.steps?.length ? "Edit steps" : "Add steps"}
              </button>
              <button type="button" class="quiet-button" onClick={() => setAdding(true)}>
                Add goal
              </button>
              <Menu id="goal-menu" label="Change this goal" summary="···">
                <button type="button" data-closes onClick={() => setChange({ subject: "name", goal })}>
                  Rename this goal …
                </button>
                <button type="button" data-closes onClick={() => setChange({ subject: "removal", goal })}>
                  Remove this goal …
                </button>
              </Menu>
            </>
          )}
        </div>
      )}
      {change && (
        <GoalDialog
          {...change}
          site={site}
          schema={schema}
          isFirst={goals?.[0]?.id === change.goal.id}
          onGoals={setGoals}
          onClose={() => setChange(undefined)}
        />
      )}
      {goals?.length !== 0 && !isAdding && <GoalReport {...props} id={id} goal={goal} />}
    </div>
  );
}

/** A shared link knows only the name of a goal. */
function TargetText({ goal }: { goal: Goal }) {
  if (IS_SHARED_PAGE) return null;
  return "url" in goal ? (
    <>
      Views of <bdi>{readableUrl(goal.url)}</bdi>
    </>
  ) : (
    <>
      Event “<bdi>{goal.kind}</bdi>”
    </>
  );
}

/** Returns the goals of a site, and follows the changes of colleagues. */
function useGoals(site: string) {
  const [goals, setState] = useState<Goal[]>();
  const [problem, setProblem] = useState<string>();
  const [changes, setChanges] = useState(0);
  useEffect(() => {
    async function renew(stopped: AbortSignal) {
      try {
        const goals = await requestList<Goal>("goals", "GET", { site });
        if (!stopped.aborted) setState(goals);
        setProblem(undefined);
      } catch (error) {
        setProblem((error as Error).message);
      }
      return POLL_MS;
    }
    return poll(renew, { onlyVisible: true });
    // After a change, a list that is still under way is out of date.
  }, [site, changes]);
  function setGoals(goals: Goal[]) {
    setState(goals);
    setChanges((changes) => changes + 1);
  }
  return { goals, problem, setGoals };
}
