// Section with the tokens of servers that send events, and those of lists of most read pages.

import { useState } from "preact/hooks";
import { SERVER } from "../../live";
import { postRecord } from "../../live/settings";
import { ChangeForm, MAX_CHARACTERS, fieldText } from "../../parts/changes/form";
import { Opener } from "../../parts/changes/opener";
import { CopyField } from "../../parts/copy-field";
import { Field } from "../../parts/field";
import { listFixed, listRecords } from "../../state/records";
import { Command } from "../setup";
import { orderLine } from "../setup/lines";
import { MostRead } from "./most-read";
import { Delete, FixedRows, Head, Made, Row, type SectionProps, Suspended, signature } from "./section";

export function Tokens({ site, settings }: SectionProps) {
  const tokens = listRecords(settings, "token");
  const senders = tokens.filter(({ question }) => question === "");
  return (
    <>
      <Head about={`With a token, your shop’s server sends orders and other events of ${site}. It can read nothing.`}>
        <Opener label="Make a token" class="button">
          {(close) => <TokenForm site={site} onClose={close} />}
        </Opener>
      </Head>
      {senders.map((token) => (
        <Row key={token.id} name={token.name} details={[signature(token)]}>
          <Suspended record={token} subject={token.name} />
          <Delete record={token} action="Revoke" subject={token.name}>
            A server with this token can no longer send events. Its earlier events stay.
          </Delete>
        </Row>
      ))}
      <FixedRows values={listFixed(settings, "token")} />
      <MostRead site={site} lists={tokens.filter(({ question }) => question !== "")} />
    </>
  );
}

function TokenForm({ site, onClose }: { site: string; onClose: () => void }) {
  const [secret, setSecret] = useState<string>();

  async function make(fields: FormData): Promise<void> {
    setSecret((await postRecord("tokens", { site, name: fieldText(fields, "name") })).secret);
  }

  if (secret === undefined)
    return (
      <ChangeForm action="Make token" onSubmit={make}>
        <Field label="Name" name="name" required maxLength={MAX_CHARACTERS} placeholder="Shop server" />
      </ChangeForm>
    );
  return (
    <Made onClose={onClose}>
      <CopyField label="Token" value={secret} />
      <p class="muted">
        Copy it now: it is shown only once. With the token in <code>TIDEMARK_TOKEN</code>, this line sends an order:
      </p>
      <Command name="order-line" line={orderLine(SERVER, site)} />
    </Made>
  );
}
