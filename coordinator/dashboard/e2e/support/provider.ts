// Certified provider of OpenID Connect (`oidc-provider`) for browser tests.

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { type IncomingMessage, type Server, type ServerResponse, createServer } from "node:http";
import Provider from "oidc-provider";

export const CLIENT_SECRET = "a secret with spaces + signs";

const FORM = `<!doctype html><title>Company</title><form><input name="account" aria-label="Account"><button>Continue</button></form><a href="?cancel">Cancel</a>`;

export class TestProvider {
  /** Groups by account. */
  readonly groups = new Map([
    ["ann", ["all-staff", "editors"]],
    ["ben", ["editors", "support"]],
    ["eve", ["all-staff"]],
  ]);
  readonly issuer: string;
  private server: Server | undefined;

  /** The issuer has another host name than the dashboard, so that browsers treat it as another site. */
  constructor(
    private readonly port: number,
    private readonly redirectUrl: string,
  ) {
    this.issuer = `http://localhost:${port}`;
  }

  /** Starts with a new signing key. By the standard, groups are in the user info only. */
  async start({ groupsInIdToken = false } = {}): Promise<void> {
    const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
    const provider = new Provider(this.issuer, {
      clients: [{ client_id: "tidemark", client_secret: CLIENT_SECRET, redirect_uris: [this.redirectUrl] }],
      jwks: { keys: [{ ...key, kid: randomUUID() }] },
      cookies: { keys: [randomUUID()] },
      pkce: { required: () => true },
      claims: { openid: ["sub"], profile: ["name"], email: ["email"], groups: ["groups"] },
      conformIdTokenClaims: !groupsInIdToken,
      features: { devInteractions: { enabled: false }, userinfo: { enabled: !groupsInIdToken } },
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      findAccount: (_, id) => ({
        accountId: id,
        claims: () => ({ sub: id, name: `${id} <b>Example</b>`, groups: this.groups.get(id) }),
      }),
    });
    const serve = provider.callback();
    const server = createServer((request, response) => {
      if (request.url?.startsWith("/interaction/")) void interact(provider, request, response);
      else void serve(request, response);
    });
    await new Promise<void>((resolve) => server.listen(this.port, "127.0.0.1", resolve));
    this.server = server;
  }

  async stop(): Promise<void> {
    const server = this.server;
    if (!server) return;
    this.server = undefined;
    await new Promise((resolve) => server.close(resolve).closeAllConnections());
  }
}

async function interact(provider: Provider, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const parameters = new URL(request.url ?? "", provider.issuer).searchParams;
  if (parameters.has("cancel")) return provider.interactionFinished(request, response, { error: "access_denied" });
  const { prompt, session } = await provider.interactionDetails(request, response);
  if (prompt.name === "consent" && session) {
    const grant = new provider.Grant({ accountId: session.accountId, clientId: "tidemark" });
    grant.addOIDCScope("openid profile email groups");
    return provider.interactionFinished(request, response, { consent: { grantId: await grant.save() } });
  }
  const accountId = parameters.get("account");
  if (accountId !== null) return provider.interactionFinished(request, response, { login: { accountId } });
  response.writeHead(200, { "content-type": "text/html" }).end(FORM);
}
