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
import { StepsForm } from "./steps";
import { Opener } from "../../parts/changes/opener";
import { GoalReport } from "./report";
import { useIsEditor } from "../../state/settings";

/** Name of the choice in the address. */
const PANEL = "goal";
const GOAL_BUTTONS = 4;
const POLL_MS = 10_000;

export function GoalsView(props: ViewProps) {
  const { address, schema, navigate, onConnection } = props;
  const { site } = address;
  const isEditor = useIsEditor(site);
  const [isAdding, setAdding] = useState(false);
  const [failure, setFailure] = useState("");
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
  async function change(method: string, parameters: Record<string, string>, added?: Target) {
    try {
      const all = await requestList<Goal>("goals", method, { site, ...parameters }, added);
      if (added) choose((all.find((other) => targetKey(other) === targetKey(added)) ?? all.at(-1))?.id ?? "");
      else if (all[0]) choose(all[0].id);
      setGoals(all);
      setAdding(false);
      setFailure("");
    } catch (error) {
      setFailure(`The goal was not ${added ? "saved" : "removed"}: ${(error as Error).message}.`);
    }
  }
  return (
    <div class="view" data-testid="goals-view">
      <h1 class="hidden">Goals</h1>
      {failure !== "" && (
        <p class="band" data-kind="error" role="alert">
          {failure}
        </p>
      )}
      {!goals && <p role="status">{problem === undefined ? "Loading …" : `The goals cannot be read: ${problem}.`}</p>}
      {goals && site === "*" && <p class="panel">Each site has its own goals. Choose one site.</p>}
      {goals && site !== "*" && !goal && !isEditor && (
        <p class="panel">This site has no goals yet. An editor can add one.</p>
      )}
      {goals && site !== "*" && isEditor && (isAdding || !goal) && (
        <GoalPicker
          site={site}
          schema={schema}
          goals={goals}
          onAdd={(added) => void change("POST", {}, added)}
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
          <span class="muted wide-only">
            {"url" in goal ? (
              <>
                Views of <bdi>{readableUrl(goal.url)}</bdi>
              </>
            ) : (
              <>
                Event “<bdi>{goal.kind}</bdi>”
              </>
            )}
          </span>
          {isEditor && (
            <>
              <Opener label={goal.steps?.length ? "Edit steps" : "Add steps"} title="Steps before the goal">
                {(close) => <StepsForm site={site} schema={schema} goal={goal} onSaved={setGoals} onClose={close} />}
              </Opener>
              <button type="button" class="quiet-button" onClick={() => setAdding(true)}>
                Add goal
              </button>
              <Menu id="goal-menu" label="Change this goal" summary="···">
                <button type="button" data-closes onClick={() => void change("DELETE", { id: goal.id })}>
                  Remove this goal <small>For all colleagues. Its events stay.</small>
                </button>
              </Menu>
            </>
          )}
        </div>
      )}
      {site !== "*" && goals?.length !== 0 && !isAdding && <GoalReport {...props} id={id} goal={goal} />}
    </div>
  );
}

/** Returns the goals of a site, and follows the changes of colleagues. */
function useGoals(site: string) {
  const [state, setState] = useState<{ site?: string; goals?: Goal[] }>({});
  const [problem, setProblem] = useState<string>();
  const [changes, setChanges] = useState(0);
  useEffect(() => {
    async function renew(stopped: AbortSignal) {
      try {
        const goals = site === "*" ? [] : await requestList<Goal>("goals", "GET", { site });
        if (!stopped.aborted) setState({ site, goals });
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
    setState({ site, goals });
    setChanges((changes) => changes + 1);
  }
  return { goals: state.site === site ? state.goals : undefined, problem, setGoals };
}
