// Goals view: the conversions of a site, and the stories and sources that won them.
//
// Owns: the list of goals and its changes. Does not own: the numbers (report.tsx).

import { useEffect, useState } from "preact/hooks";
import { requestList } from "../../live/site-list";
import { Menu } from "../../parts/menu";
import type { ViewProps } from "../../parts/problems";
import { Tabs } from "../../parts/tabs";
import { readableUrl } from "../../text/names";
import { usePolled } from "../../queries/polled";
import type { Goal, Target } from "./goal";
import "./goals.css";
import { GoalPicker, targetKey } from "./picker";
import { GoalReport } from "./report";

/** Name of the choice in the address. */
const PANEL = "goal";
const GOAL_BUTTONS = 4;
const POLL_MS = 10_000;

export function GoalsView(props: ViewProps) {
  const { address, schema, navigate, onConnection } = props;
  const { site } = address;
  const [changes, setChanges] = useState(0);
  const [isAdding, setAdding] = useState(false);
  const [failure, setFailure] = useState("");
  const { value: goals, problem } = usePolled(
    async () => (site === "*" ? [] : requestList<Goal>("goals", "GET", { site })),
    `${site} ${changes}`,
    POLL_MS,
  );
  const goal = goals?.find(({ id }) => id === address.panels[PANEL]) ?? goals?.[0];
  // Without a goal there is no stream.
  useEffect(() => {
    if (goals?.length === 0) onConnection({ state: "connected" });
  }, [goals]);
  const choose = (id: string) => navigate(({ panels }) => ({ panels: { ...panels, [PANEL]: id } }));
  async function change(method: string, parameters: Record<string, string>, added?: Target) {
    try {
      const all = await requestList<Goal>("goals", method, { site, ...parameters }, added);
      if (added) choose((all.find((other) => targetKey(other) === targetKey(added)) ?? all.at(-1))?.id ?? "");
      setChanges((changes) => changes + 1);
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
      {goals && site !== "*" && (isAdding || !goal) && (
        <GoalPicker
          site={site}
          schema={schema}
          goals={goals}
          onAdd={(added) => void change("POST", {}, added)}
          onCancel={goal && (() => setAdding(false))}
        />
      )}
      {goals && goal && !isAdding && (
        <>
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
            <button type="button" class="quiet-button" onClick={() => setAdding(true)}>
              Add goal
            </button>
            <Menu id="goal-menu" label="Change this goal" summary="···">
              <button type="button" data-closes onClick={() => void change("DELETE", { id: goal.id })}>
                Remove this goal <small>For all colleagues. Its events stay.</small>
              </button>
            </Menu>
          </div>
          <GoalReport {...props} goal={goal} />
        </>
      )}
    </div>
  );
}
