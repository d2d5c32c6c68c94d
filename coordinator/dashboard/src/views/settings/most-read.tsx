// Lists of most read pages that a site shows to its readers.

import { useState } from "preact/hooks";
import { SERVER } from "../../live";
import { type OwnerRecord, postMostRead } from "../../live/settings";
import { doubtValue } from "../../parts/changes/doubts";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { CopyField } from "../../parts/copy-field";
import { Field } from "../../parts/field";
import { parseWebAddress } from "../../text/web-address";
import { Delete, Head, Made, Row, Suspended, signature } from "./section";

/** The keys have the server's spelling. */
const PERIODS: Record<string, string> = {
  "60m": "The last hour",
  "1440m": "The last 24 hours",
  "10080m": "The last 7 days",
};

export function MostRead({ site, lists }: { site: string; lists: OwnerRecord<"token">[] }) {
  return (
    <>
      <Head about="A list shows your readers the most read pages. Its address is public, and reveals nothing else.">
        <Opener label="Make a most read list" class="button">
          {(close) => <ListForm site={site} onClose={close} />}
        </Opener>
      </Head>
      {lists.map((list) => (
        <Row key={list.id} name={list.name} details={[...describe(list.question), signature(list)]}>
          <Suspended record={list} subject={list.name} />
          <Delete record={list} action="Revoke" subject={list.name}>
            The list disappears from the pages that show it.
          </Delete>
        </Row>
      ))}
    </>
  );
}

function describe(question: string): string[] {
  const parameters = new URLSearchParams(question);
  const since = parameters.get("since") ?? "";
  return [
    `top ${parameters.get("top")} of ${PERIODS[since]?.toLowerCase() ?? since}`,
    ...parameters.getAll("where"),
    parameters.getAll("feed").join(", ") || "no feed",
  ];
}

function ListForm({ site, onClose }: { site: string; onClose: () => void }) {
  const [address, setAddress] = useState<string>();

  async function findDoubts(fields: FormData) {
    const typed = fieldText(fields, "section");
    return typed === "" ? [] : doubtValue(site, { field: "section", typed }, "section");
  }

  async function make(fields: FormData): Promise<void> {
    const section = fieldText(fields, "section");
    const feed = fieldText(fields, "feed");
    const { path } = await postMostRead({
      site,
      name: fieldText(fields, "name"),
      top: fieldText(fields, "top"),
      since: fieldText(fields, "since"),
      ...(section !== "" && { where: `section="${section.replaceAll('"', '""')}"` }),
      ...(feed !== "" && { feed: parseWebAddress(feed)?.href ?? feed }),
    });
    setAddress(SERVER + path.slice(1));
  }

  if (address !== undefined)
    return (
      <Made onClose={onClose}>
        <CopyField label="Code for your page" value={embedCode(address)} />
        <CopyField label="Address" value={address} />
        <p class="muted">
          Copy it now: it is shown only once. A page needs ten readers to be listed.{" "}
          <a class="link-button" href={address} target="_blank" rel="noreferrer">
            Check the list
          </a>
        </p>
      </Made>
    );
  return (
    <ChangeForm action="Make list" findDoubts={findDoubts} onSubmit={make}>
      <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} placeholder="Homepage" />
      <Field label="Number of pages" name="top" type="number" required min={1} max={50} defaultValue="5" />
      <fieldset>
        <legend>Readers of</legend>
        {Object.entries(PERIODS).map(([since, words], at) => (
          <label key={since}>
            <input type="radio" name="since" value={since} defaultChecked={at === 0} />
            {words}
          </label>
        ))}
      </fieldset>
      <Field label="Section (optional)" name="section" placeholder="Sport" />
      <Field label="Feed (recommended)" name="feed" inputMode="url" placeholder={`https://${site}/feed.xml`} />
      <p class="muted">
        With your RSS feed or news sitemap, the list has only your own stories and headlines. Without it, a stranger who
        makes up readers can put any words there.
      </p>
    </ChangeForm>
  );
}

/** Returns one line of HTML. It inserts headlines as text, and the address has no `<` or quote, because it is encoded. */
function embedCode(address: string): string {
  return [
    "<ol></ol><script>{ const list = document.currentScript.previousElementSibling;",
    `fetch("${address}").then((reply) => reply.json()).then(({ pages = [] }) => {`,
    'for (const page of pages) list.appendChild(document.createElement("li"))',
    '.append(Object.assign(document.createElement("a"), { href: page.url, textContent: page.title })); }); }</script>',
  ].join(" ");
}
