// Instructions for the first event, shown while a cluster or site has none.

import { useEffect, useState } from "preact/hooks";
import { client } from "../../live";
import type { Address } from "../../state/address";
import type { Navigate } from "../../state/hooks";
import { type Schema, mainMeasure } from "../../state/schema";
import { linkTo } from "../../parts/link";
import { Setup } from "./index";
import { hasSeveral } from "../../state/groups";

interface Props {
  address: Address;
  schema: Schema | undefined;
  /** True if no site has events. */
  isAlone: boolean;
  navigate: Navigate;
}

export function FirstEvent({ address, schema, isAlone, navigate }: Props) {
  const { site } = address;
  const similar = useSimilarSites(isAlone ? "" : site, schema);
  return (
    <section class="first" data-testid="empty">
      <h1>{isAlone ? "No events yet" : `No events for ${site} yet`}</h1>
      {similar.length > 0 && (
        <p data-testid="similar">
          Did you mean{" "}
          {similar.map((site, at) => (
            <>
              {at > 0 && " or "}
              <a {...linkTo(address, { site }, navigate)}>{site}</a>
            </>
          ))}
          ?
        </p>
      )}
      <p>{isAlone ? "The server is ready." : "Is the site new?"} One line of HTML counts a website.</p>
      <Setup givenSite={hasSeveral(site) ? "" : site}>
        <p class="waiting" role="status">
          Waiting for the first view. The numbers appear here by themselves.
        </p>
        <p>
          Is the line on your pages, and nothing arrives?{" "}
          <a {...linkTo(address, { view: "check" }, navigate)}>Check the site</a>.
        </p>
      </Setup>
    </section>
  );
}

/** Returns sites with names like that of a site without events. An empty name has none. */
function useSimilarSites(site: string, schema: Schema | undefined): readonly string[] {
  const [similar, setSimilar] = useState<readonly string[]>([]);
  const measure = schema && mainMeasure(schema);
  useEffect(() => {
    setSimilar([]);
    if (site === "" || measure === undefined) return undefined;
    const stop = new AbortController();
    client
      .query({ site, measures: [measure], limit: 1 }, { signal: stop.signal })
      .then(({ facts }) => setSimilar(facts?.similarSites ?? []))
      .catch(() => {
        // The suggestions are optional.
      });
    return () => stop.abort();
  }, [site, measure]);
  return similar;
}
