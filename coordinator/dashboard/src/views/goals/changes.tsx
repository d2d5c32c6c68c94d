// Dialogs that change one goal. Each stays with the goal that it was opened for, whatever colleagues do meanwhile.

import { requestList } from "../../live/site-list";
import { ChangeForm, fieldText } from "../../parts/changes/form";
import { Dialog } from "../../parts/dialog";
import { Field } from "../../parts/field";
import type { Schema } from "../../state/schema";
import { type Goal, MAX_NAME_CHARACTERS } from "./goal";
import { StepsForm } from "./steps";

const TITLES = { steps: "Steps before", name: "Rename", removal: "Remove" };

export interface GoalChange {
  subject: keyof typeof TITLES;
  /** The goal as it was when the dialog opened. */
  goal: Goal;
}

interface Props extends GoalChange {
  site: string;
  schema: Schema;
  /** True if other views show this goal. */
  isFirst: boolean;
  onGoals: (goals: Goal[]) => void;
  onClose: () => void;
}

export function GoalDialog({ subject, goal, site, schema, isFirst, onGoals, onClose }: Props) {
  async function save(change: Pick<Goal, "name"> | Pick<Goal, "steps">): Promise<void> {
    // A request has the whole goal, and must not take back a colleague's change of another part.
    const goals = await requestList<Goal>("goals", "GET", { site });
    onGoals(goals);
    const current = goals.find(({ id }) => id === goal.id);
    if (!current) throw new Error(`the goal is gone: “${goal.name}” was removed meanwhile. Add it again`);
    onGoals(await requestList<Goal>("goals", "POST", { site }, { ...current, ...change }));
  }

  async function remove(): Promise<void> {
    onGoals(await requestList<Goal>("goals", "DELETE", { site, id: goal.id }));
  }

  return (
    <Dialog id="change-dialog" title={`${TITLES[subject]} “${goal.name}”`} onClose={onClose}>
      {subject === "steps" && (
        <StepsForm site={site} schema={schema} goal={goal} onSave={(steps) => save({ steps })} onClose={onClose} />
      )}
      {subject === "name" && (
        <ChangeForm action="Rename" onSubmit={(fields) => save({ name: fieldText(fields, "name") })} onClose={onClose}>
          <Field label="Name" name="name" required maxLength={MAX_NAME_CHARACTERS} defaultValue={goal.name} />
          <p class="muted">Queries and alerts that select the goal by its name need the new one.</p>
        </ChangeForm>
      )}
      {subject === "removal" && (
        <ChangeForm action="Remove goal" isDestructive onSubmit={remove} onClose={onClose}>
          <p>
            The goal disappears for all colleagues{goal.steps && ", with its steps"}.
            {isFirst && " Other views and the mails then show the next goal, if there is one."}
          </p>
          <p class="muted">Its events stay, so a new goal can count them again.</p>
        </ChangeForm>
      )}
    </Dialog>
  );
}
