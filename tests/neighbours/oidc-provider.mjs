// Provider for oidc.py. It signs everyone in as the account in the file `account`, which belongs to the group of the same name.
//
//   node oidc-provider.mjs FOLDER-WITH-NODE-MODULES PORT CLIENT-AS-JSON

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { createRequire } from "node:module";

const KEY_TYPES = { RS256: ["rsa", { modulusLength: 2048 }], ES256: ["ec", { namedCurve: "P-256" }], EdDSA: ["ed25519"] };

const [folder, port, registration] = process.argv.slice(2);
const client = JSON.parse(registration);
const { default: Provider } = await import(createRequire(`${folder}/`).resolve("oidc-provider"));
const { privateKey } = generateKeyPairSync(...KEY_TYPES[client.id_token_signed_response_alg]);
const provider = new Provider(`http://127.0.0.1:${port}`, {
  clients: [client],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  claims: { openid: ["sub"], profile: ["name"], email: ["email"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, name: id, groups: [id] }) }),
});

async function signIn(request, response) {
  const accountId = readFileSync("account", "utf8");
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: client.client_id });
  grant.addOIDCScope(params.scope);
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
createServer((request, response) => (request.url.startsWith("/interaction/") ? signIn : serve)(request, response)).listen(port, "127.0.0.1");
