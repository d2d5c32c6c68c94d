// Panel that says in a sentence and a chart if a story has more views than others had at its age.
//
// Owns: the words. Does not own: the sample (story.ts).

import { type Scope, countOf } from "../traffic/queries";
import type { Elapsed } from "../../parts/chart";
import { counted, exact, timeSpan } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useNow } from "../../parts/overview";
import type { Story } from "../url/byline";
import { standingOf, usualAt, viewsUntil } from "./curves";
import { UsualPanel, spanOf } from "./panel";
import { usePolled } from "./polled";
import { MAX_AGE, MIN_STORIES, type Subject, horizonOf, loadStory, loadUsualStories } from "./story";

const TITLE = "This story against the usual";
const STORY_MS = 5_000;
const USUAL_MS = 300_000;
/** Age from which a story has a chart. It also covers clocks that differ a little. */
const MIN_AGE = 60;

const AGES: Elapsed = { tick: (age) => (age === 0 ? "0" : timeSpan(age)), point: (age) => `after ${timeSpan(age)}` };

interface Props {
  story: Story;
  scope: Scope;
  isFiltered: boolean;
}

export function StoryPanel({ story, scope, isFiltered }: Props) {
  const age = useNow() - story.published;
  if (age < MIN_AGE) {
    return (
      <UsualPanel title={TITLE}>
        <p class="muted">The comparison begins a minute after the time of publication that the page names.</p>
      </UsualPanel>
    );
  }
  const subject = { site: scope.site, count: countOf(scope), hasSections: scope.schema.dimensions.includes("section"), story };
  return <Comparison subject={subject} isGrowing={age < MAX_AGE} isFiltered={isFiltered} />;
}

function Comparison({ subject, isGrowing, isFiltered }: { subject: Subject; isGrowing: boolean; isFiltered: boolean }) {
  const key = JSON.stringify(subject);
  const own = usePolled((ask, now) => loadStory(ask, subject, now), key, isGrowing ? STORY_MS : USUAL_MS);
  const usual = usePolled((ask, now) => loadUsualStories(ask, subject, now), key, USUAL_MS);
  const problem = own.problem ?? usual.problem;
  if (!own.value || !usual.value) return <UsualPanel title={TITLE} problem={problem} />;
  const { curves, stories, section, until, isCounted } = usual.value;
  if (!isCounted) {
    return (
      <UsualPanel title={TITLE} problem={problem}>
        <p class="muted">This story was published before the site’s stories were counted, so its first views are unknown. Newer stories are compared here.</p>
      </UsualPanel>
    );
  }
  const { curve } = own.value;
  const hasUsual = curves.length > 0;
  const end = hasUsual ? until : horizonOf(own.value.age);
  const age = Math.min(own.value.age, end);
  const standing = standingOf(viewsUntil(curve, age), usualAt(curves, age));
  const plot = { name: "This story", curve, current: age, usual: curves, end, axis: AGES };
  return (
    <UsualPanel title={TITLE} problem={problem} verdict={hasUsual ? standing.verdict : undefined} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(standing.views, measureTitle(subject.count).toLowerCase())}</b> in its first {timeSpan(age)}. {hasUsual && <span class="usual-span">Usual at that age: {spanOf(standing)}.</span>}
      </p>
      <p class="muted">
        {hasUsual ? (
          <>
            Usual is the middle half of {exact(curves.length)} other stories of {section === "" ? "the site" : <>the section <bdi>{section}</bdi></>}, published within a week of this one.
          </>
        ) : (
          `There is no usual yet. It takes ${MIN_STORIES} other stories of the same week that were counted up to this age, and there ${stories.length === 1 ? "is" : "are"} ${stories.length || "none"}.`
        )}
        {isFiltered && " Filters do not apply here."}
      </p>
    </UsualPanel>
  );
}
