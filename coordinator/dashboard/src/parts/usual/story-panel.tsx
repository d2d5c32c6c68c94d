// Panel that says in a sentence and a chart if a story has more views than others had at its age.
//
// Owns: the words. Does not own: the sample (story.ts).

import { type Scope, countOf } from "../../queries";
import type { Elapsed } from "../charts/chart";
import { counted, exact, timeSpan } from "../../text/format";
import { measureTitle } from "../../text/measures";
import { useNow } from "../../state/hooks";
import { useSharedLink } from "../../state/shared-link";
import type { Story } from "../../queries/byline";
import { useStoryArchive } from "../../queries/usual/hooks";
import { spanOf } from "./mark";
import { UsualPanel } from "./panel";
import { usePolled } from "../../queries/polled";
import { MAX_AGE, MIN_AGE, MIN_STORIES, horizonOf, storyStanding } from "../../queries/usual/story";

const TITLE = "This story against the usual";
const STORY_MS = 5_000;
const USUAL_MS = 300_000;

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
  return <Comparison story={story} scope={scope} isGrowing={age < MAX_AGE} isFiltered={isFiltered} />;
}

function Comparison({ story, scope, isGrowing, isFiltered }: Props & { isGrowing: boolean }) {
  const [archive, archiveKey] = useStoryArchive(scope);
  const isPart = Object.keys(useSharedLink()?.where ?? {}).length > 0;
  const key = archiveKey + JSON.stringify(story);
  const own = usePolled(
    async (ask, now) => (await archive.own(ask, [story], now)).get(story.url),
    key,
    isGrowing ? STORY_MS : USUAL_MS,
  );
  const usual = usePolled(async (ask, now) => (await archive.usual(ask, [story], now))[0], key, USUAL_MS);
  const problem = own.problem ?? usual.problem;
  if (!own.value || !usual.value) return <UsualPanel title={TITLE} problem={problem} />;
  const { curves, stories, section, until, isCounted } = usual.value;
  if (!isCounted) {
    return (
      <UsualPanel title={TITLE} problem={problem}>
        <p class="muted">
          This story was published before the site’s stories were counted, so its first views are unknown. Newer stories
          are compared here.
        </p>
      </UsualPanel>
    );
  }
  const { curve } = own.value;
  const hasUsual = curves.length > 0;
  const end = hasUsual ? until : horizonOf(own.value.age);
  const standing = storyStanding(own.value, usual.value);
  const { age } = standing;
  const plot = { name: "This story", curve, current: age, usual: curves, end, axis: AGES };
  return (
    <UsualPanel title={TITLE} problem={problem} verdict={hasUsual ? standing.verdict : undefined} plot={plot}>
      <p class="standing" data-testid="standing">
        <b>{counted(standing.views, measureTitle(countOf(scope)).toLowerCase())}</b> in its first {timeSpan(age)}.{" "}
        {hasUsual && <span class="usual-span">Usual at that age: {spanOf(standing)}.</span>}
      </p>
      <p class="muted">
        {hasUsual ? (
          <>
            Usual is the middle half of {exact(curves.length)} other stories of{" "}
            {section === "" ? (
              "the site"
            ) : (
              <>
                the section <bdi>{section}</bdi>
              </>
            )}
            {isPart && " that this link shows"}, published within a week of this one.
          </>
        ) : (
          `There is no usual yet. It takes ${MIN_STORIES} other stories of the same week that were counted up to this age, and there ${stories.length === 1 ? "is" : "are"} ${stories.length || "none"}.`
        )}
        {isFiltered && " Only filters of readers apply here."}
      </p>
    </UsualPanel>
  );
}
