// Links to the stories whose headlines are being tested.

import { linkTo } from "../../parts/link";
import type { ViewProps } from "../../parts/problems";
import { useHeadlineTests } from "../../state/headline-tests";
import { readableUrl } from "../../text/names";

export function RunningTests({ address, navigate }: Pick<ViewProps, "address" | "navigate">) {
  const running = useHeadlineTests(address.site).filter(({ outcome }) => outcome === "running");
  if (running.length === 0) return null;
  return (
    <p class="muted" data-testid="running-tests">
      Headline tests:{" "}
      {running.map(({ id, url, headlines: [own] }, at) => (
        <span key={id}>
          {at > 0 && " · "}
          <a {...linkTo(address, { view: "url", url }, navigate)}>
            <bdi>{own?.text || readableUrl(url)}</bdi>
          </a>
        </span>
      ))}
    </p>
  );
}
