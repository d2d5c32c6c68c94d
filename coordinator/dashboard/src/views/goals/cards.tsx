// Cards of a goal: by story, by the story's authors, section and tags, and by properties of the visit.

import { hasValues } from "../../answers/answer";
import { completenessOf, ifComplete } from "../../answers/completeness";
import { type Answers, askOnce } from "../../live";
import type { ViewProps } from "../../parts/problems";
import { BarCell, StoryName } from "../../parts/lists/story-name";
import { Tabs } from "../../parts/tabs";
import { ValueIcon } from "../../parts/lists/value-icon";
import { toggleFilter, withPanel } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { desksOf } from "../../state/schema";
import { dimensionTitle, valueName } from "../../text/names";
import type { Scope } from "../../queries";
import { CONVERSIONS, type Credit } from "../../queries/goals";
import { VISIT_TAGS, choosePanel, configuredDimensions } from "../../queries/panels";
import { useAdHocDimensions } from "../../state/sites";
import { type Goal, type Question, STAND_IN, goalQueries } from "./goal";
import {
  type GoalRow,
  NO_RECENT_STORY,
  NO_VISIT,
  countStories,
  goalRows,
  listedRows,
  storyRows,
  unconvertedAnswer,
  unconvertedRows,
} from "./rows";
import { GoalTable } from "./table";
import { hasSeveral } from "../../state/groups";

const CREDITS = [
  ["visit_story", "Last story read", "The last story of the visit before the conversion"],
  ["visit_entry", "First page", "The page on which the visit began"],
  ["recent_story", "Last story in 30 days", "The last story before the conversion, also from an earlier visit"],
] as const;
/** Dimensions of each card of visits, by its name in the address. */
const CHOICES = {
  origin: ["visit_source", "visit_channel", "visit_campaign", ...VISIT_TAGS],
  who: ["country", "device", "reader", "visitor_type"],
};
const DESK = "desk";
const SAVE_MS = 60_000;

type CardName = keyof typeof CHOICES;

function credits({ schema, panels }: Scope) {
  const known = CREDITS.filter(([dimension]) => schema.dimensions.includes(dimension));
  return known.filter(([dimension]) => !schema.lacksStories || ["visit_entry", panels["credit"]].includes(dimension));
}

function chosen(name: CardName, { site, schema, panels }: Scope) {
  const defaults = CHOICES[name].filter((dimension) => schema.dimensions.includes(dimension));
  if (name === "who" && hasSeveral(site)) defaults.unshift("site");
  return choosePanel(name, [...defaults, ...configuredDimensions(schema)], panels)[0];
}

/** Returns the dimensions that the address chooses. */
export function chosenDimensions(scope: Scope): Pick<Question, "credit" | "cards" | "desks"> {
  const origin = chosen("origin", scope);
  const who = chosen("who", scope);
  const standIn = scope.panels["who"] === undefined && who?.dimensions[1];
  const offered = credits(scope).map(([dimension]) => dimension);
  const desks = desksOf(scope.schema);
  return {
    desks: [...new Set([...desks.filter((desk) => desk === scope.panels[DESK]), ...desks])],
    credit: offered.find((credit) => credit === scope.panels["credit"]) ?? offered[0],
    cards: {
      ...(origin && { origin: origin.dimension }),
      ...(who && { who: who.dimension }),
      ...(standIn && { [STAND_IN]: standIn }),
    },
  };
}

interface Props extends Pick<ViewProps, "address" | "navigate"> {
  question: Question;
  answers: Answers;
  goal: Goal;
  setOpened: (change: (names: string[]) => string[]) => void;
}

function chooser(name: string, navigate: Navigate) {
  return (dimension: string) => navigate(withPanel(name, dimension));
}

async function loadAllStories(question: Question, credit: Credit) {
  const answers = await askOnce(
    goalQueries({ ...question, cards: {}, desks: [], steps: [], hasAllStories: true }),
    SAVE_MS,
  );
  if (!ifComplete(answers["stories"]) || completenessOf(answers).isTemporary)
    throw new Error("the export is not complete");
  return storyRows(answers, credit);
}

/** Returns the properties of a table that gets the rates of all its rows when it is opened, sorted or saved. */
function withRates({ question, answers, setOpened }: Props, name: string, read: (answers: Answers) => GoalRow[]) {
  const rates = `${name}.rates`;
  const isCut = answers[rates]?.facts?.truncated;
  async function load() {
    const query = goalQueries({ ...question, opened: [name] })[rates];
    const loaded = await askOnce(query ? { [rates]: { ...query, fallbackFor: undefined } } : {}, SAVE_MS);
    if (completenessOf(loaded).isTemporary) throw new Error("the export is not complete");
    return read({ ...answers, ...loaded });
  }
  function onAll(needsAll: boolean) {
    setOpened((names) =>
      names.includes(name) === needsAll ? names : needsAll ? [...names, name] : names.filter((other) => other !== name),
    );
  }
  return {
    answer: answers[rates] ?? answers[name],
    rows: read(answers),
    all: isCut ? { count: undefined, load } : undefined,
    onAll: isCut || question.opened.includes(name) ? onAll : undefined,
  };
}

export function StoriesCard({
  question,
  goal,
  answers,
  address,
  navigate,
  onAll,
}: Props & { onAll: (needsAll: boolean) => void }) {
  const { credit, scope } = question;
  if (!credit) return null;
  const rows = storyRows(answers, credit);
  const isCut = answers["stories"]?.facts?.truncated;
  return (
    <GoalTable
      scope={question.scope}
      goal={goal}
      dimension={credit}
      title={credit === "visit_entry" ? "Page" : "Story"}
      tabs={<Tabs options={credits(scope)} value={credit} onChoose={chooser("credit", navigate)} />}
      answer={answers["stories"]}
      rows={rows}
      all={isCut ? { count: countStories(answers, credit), load: () => loadAllStories(question, credit) } : undefined}
      onAll={isCut || question.hasAllStories ? onAll : undefined}
      hasHeadlines
      name={({ site = "", value: url, byline }, share) => (
        <BarCell share={share}>
          <StoryName page={{ site, url, ...byline }} address={address} navigate={navigate} />
        </BarCell>
      )}
    >
      {answers["stories.revenue"]?.facts?.truncated && rows.some(({ revenue }) => revenue.size > 0) && (
        <span>The smallest amounts count under “All others”.</span>
      )}
      {rows.some(({ remainder }) => remainder === NO_RECENT_STORY) && (
        <span>These stories are known only if the tracker may store them on the device (data-storage).</span>
      )}
      {rows.some(({ remainder }) => remainder === NO_VISIT) && (
        <span>
          {NO_VISIT}: sent by a server, or counted before visits had{" "}
          {credit === "visit_entry" ? "first pages" : "stories"}.
        </span>
      )}
    </GoalTable>
  );
}

export function DesksCard(props: Props) {
  const { question, goal, answers, navigate } = props;
  const { credit, scope } = question;
  const dimension = question.desks.find((desk) => hasValues(answers[desk], `${credit}.${desk}`, CONVERSIONS));
  if (!credit || dimension === undefined) return null;
  const desks = desksOf(scope.schema).filter(
    (desk) => desk === dimension || hasValues(answers["stories"], `${credit}.${desk}`, CONVERSIONS),
  );
  const read = (answers: Answers) => [
    ...listedRows(answers, dimension, `${credit}.${dimension}`),
    ...storyRows(answers, credit).filter(({ value }) => value === ""),
  ];
  return (
    <GoalTable
      scope={question.scope}
      goal={goal}
      dimension={dimension}
      title={dimensionTitle(dimension)}
      tabs={
        <Tabs
          options={desks.map((name) => [name, dimensionTitle(name, true)])}
          value={dimension}
          onChoose={chooser(DESK, navigate)}
        />
      }
      {...withRates(props, dimension, read)}
      name={({ value }, share) => <FilterName dimension={dimension} value={value} share={share} navigate={navigate} />}
    >
      {dimension !== "section" && (
        <span>
          A {scope.schema.lacksStories ? "page" : "story"} counts for each of its {dimension}s.
        </span>
      )}
    </GoalTable>
  );
}

export function VisitsCard(props: Props & { card: CardName }) {
  const { card, question, goal, answers, navigate } = props;
  const { scope, cards } = question;
  const [adHoc, loadAdHoc] = useAdHocDimensions(scope.site);
  const name = card === "who" && hasValues(answers[STAND_IN], cards[STAND_IN] ?? "", CONVERSIONS) ? STAND_IN : card;
  const dimension = cards[name];
  if (dimension === undefined) return null;
  const isEmpty = ifComplete(answers[name]) && !hasValues(answers[name], dimension, CONVERSIONS);
  if (card === "who" && isEmpty && scope.panels[card] === undefined) return null;
  const rows = goalRows(answers, name, dimension);
  // Only buyers have a plan, so its rate of 100 % says nothing.
  const isOfBuyers = !CHOICES[card].includes(dimension) && rows.every(({ value, rate }) => !value || (rate ?? 1) === 1);
  const dimensions = new Set([...(chosen(card, scope)?.dimensions ?? []), ...adHoc]);
  return (
    <GoalTable
      scope={question.scope}
      goal={goal}
      dimension={dimension}
      title={dimensionTitle(dimension)}
      tabs={
        <Tabs
          options={[...dimensions].map((name) => [name, dimensionTitle(name, true)])}
          onOpen={loadAdHoc}
          buttons={card === "origin" ? 3 : 2}
          value={dimension}
          onChoose={chooser(card, navigate)}
        />
      }
      unconverted={unconvertedAnswer(answers, name)}
      {...withRates(props, name, (answers) =>
        isOfBuyers
          ? goalRows(answers, name, dimension).map((row) => ({ ...row, rate: null }))
          : [...goalRows(answers, name, dimension), ...unconvertedRows(answers, name, dimension)],
      )}
      name={({ value }, share) => <FilterName dimension={dimension} value={value} share={share} navigate={navigate} />}
    />
  );
}

function FilterName({
  dimension,
  value,
  share,
  navigate,
}: {
  dimension: string;
  value: string;
  share: number;
  navigate: Navigate;
}) {
  const name = valueName(dimension, value);
  return (
    <button
      type="button"
      class="entry"
      title={`Show only: ${name}`}
      onClick={() => navigate(({ where }) => ({ where: toggleFilter(where, dimension, value) }))}
    >
      <span class="entry-bar" style={{ width: `${100 * share}%` }} />
      <ValueIcon dimension={dimension} value={value} />
      <bdi class="entry-name">{name}</bdi>
    </button>
  );
}
