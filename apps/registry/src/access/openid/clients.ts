import type { AuditLog } from '@xylem/audit';
import { explain, formatExplanation, suggest } from '@xylem/base';
import type { Explanation } from '@xylem/base';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import type { admin } from '@xylem/wire/admin';
import { Collection } from '../../store/collection.ts';
import { hashSecret, issueSecret } from '../../store/hashed-secrets.ts';
import {
  OPENID_CLIENTS_PREFIX,
  NO_SECRET,
  decodeOpenIdClient,
  fingerprintSecret,
  needsNoSecret,
} from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import { ADDRESSES_KEY, decodeAddresses } from '../../store/records/public-address-record.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { removeOpenIdClients } from '../policy/app-clients.ts';
import { formatAppUrl, missingAppError, readAppHost, readClientHost } from '../policy/host-names.ts';
import { warnOfEmails } from './claims.ts';
import { OpenIdFailures, formatClientArguments } from './failures.ts';
import { Issuers } from './issuers.ts';
import { parseRedirectUris } from './redirect-uris.ts';

export interface OpenIdClientDeps {
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly activePolicy: ActivePolicy;
  /** The deployment's public address as host:port, or an empty string. */
  readonly root: string;
}

/** Lets secret scanners recognize a client secret. */
const SECRET_PREFIX = 'xylem-openid.';

/**
 * Stores the apps that use Xylem as their OpenID provider. A client's ID is its app's host name. Methods reject with a
 * RegistryRequestError, a StoreDownError or an AuditError.
 */
export class OpenIdClients {
  readonly failures: OpenIdFailures;
  readonly #deps: OpenIdClientDeps;
  readonly #clients: Collection<OpenIdClientRecord>;
  #issuers: { readonly text: string; readonly value: Issuers } | undefined;

  constructor(deps: OpenIdClientDeps) {
    this.#deps = deps;
    this.#clients = new Collection(deps.store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient);
    this.failures = new OpenIdFailures(deps.store);
  }

  get issuers(): Issuers {
    const { root, store } = this.#deps;
    const text = store.mirror.get(ADDRESSES_KEY) ?? '';
    if (this.#issuers?.text !== text) this.#issuers = { text, value: new Issuers(root, decodeAddresses(text)) };
    return this.#issuers.value;
  }

  get isEmpty(): boolean {
    return this.#clients.mirrored.length === 0;
  }

  /** Returns the client of an existing app. It reads the store, so a removed secret fails at every registry at once. */
  async find(clientId: string): Promise<OpenIdClientRecord | undefined> {
    const isApp = this.#deps.activePolicy.rules.policy.apps?.has(clientId) === true;
    return isApp ? (await this.#clients.read(clientId)).record : undefined;
  }

  /** Records the issuer at which an app has got tokens. It never rejects, because the app's next request tries again. */
  async noteIssuer({ host, issuer: known }: OpenIdClientRecord, issuer: string): Promise<void> {
    if (known === issuer) return;
    await this.#clients
      .update(
        host,
        (client) => ({ result: undefined, ...(client && { record: { ...client, issuer } }) }),
        this.#deps.audit,
      )
      .catch(() => undefined);
  }

  /** Returns the host names and IP addresses in the clients' issuers, without those that the server has retired. */
  listIssuerHosts(): readonly string[] {
    const { issuers } = this;
    const used = new Set(this.#clients.mirrored.map((client) => issuers.ofClient(client)));
    return issuers.announced.flatMap((each) => (used.has(each) ? new URL(each).hostname.replace(/^\[|]$/g, '') : []));
  }

  async describeFailure(host: string): Promise<admin.OpenIdFailure | undefined> {
    const client = this.#clients.peek(host);
    return client && this.failures.describe(client);
  }

  /** @param users The names of the users who may open the app. */
  describe(host: string, users: readonly string[], client = this.#clients.peek(host)): admin.OpenIdClient | undefined {
    if (client === undefined) return undefined;
    const { activePolicy } = this.#deps;
    const explanations = warnOfEmails(
      users.flatMap((name) => activePolicy.user(name) ?? []),
      activePolicy.users,
    ).map((warning) => explain(warning));
    if (client.secretHash === '') {
      const args = `${host} --new-secret`;
      explanations.push(
        explain('the client has no secret yet', suggest('replace-openid-secret', args, 'to create one,')),
      );
    }
    const issuer = this.issuers.ofClient(client);
    if (issuer !== this.issuers.current) explanations.push(explainEarlierIssuer(issuer, this.issuers.current));
    return {
      issuer,
      clientId: host,
      redirectUris: client.redirectUris,
      warnings: explanations.map((warning) => formatExplanation(warning)),
      ...(explanations.length > 0 && { explainedWarnings: { explanations } }),
      secretFingerprint: fingerprintSecret(client),
      ...(needsNoSecret(client) && { hasNoSecret: true }),
      latestFailure: undefined,
    };
  }

  async put(request: admin.PutOpenIdClientRequest, actor: string): Promise<admin.PutOpenIdClientResponse> {
    const { activePolicy, audit, root } = this.#deps;
    const { isUpdate, replacesSecret, hasNoSecret = false, expectedRedirectUris: expected } = request;
    const host = readClientHost(request.host);
    await activePolicy.catchUp();
    const app = activePolicy.rules.policy.apps?.get(host);
    if (app === undefined) throw missingAppError(host);
    if (hasNoSecret && replacesSecret)
      throw new RegistryRequestError(
        'invalid',
        'a client cannot get both a new secret and none',
        'ask for one of them',
      );
    if (this.issuers.current === '')
      throw new RegistryRequestError('invalid', 'the issuer is unknown', "set root in the registry's configuration");
    const keepsUris = isUpdate && request.redirectUris.length === 0;
    const uris = keepsUris ? undefined : parseRedirectUris(request.redirectUris, formatAppUrl(host, root));
    const secret = hasNoSecret || (isUpdate && !replacesSecret) ? '' : SECRET_PREFIX + issueSecret().secret;
    const secretHash = hasNoSecret ? NO_SECRET : secret && hashSecret(secret);
    const stored = await this.#clients.update(
      host,
      (known) => {
        if (isUpdate !== (known !== undefined)) throw wrongVerbError(host, known, uris, hasNoSecret);
        if (known !== undefined && expected !== undefined && expected !== known.redirectUris.join(' '))
          throw new RegistryRequestError(
            'conflict',
            `nothing was saved, because someone else has changed the redirect addresses to ${known.redirectUris.join(' ')}`,
            'check your list, and save it again',
          );
        const record = {
          host,
          secretHash: secretHash || (known?.secretHash ?? ''),
          issuer: known === undefined ? this.issuers.current : this.issuers.ofClient(known),
          redirectUris: uris ?? known?.redirectUris ?? [],
          createdAtMs: known?.createdAtMs ?? Date.now(),
        };
        // The replay of a restore relies on the event naming only what was set.
        const fingerprint = secretHash !== '' && { fingerprint: fingerprintSecret(record) };
        const details = { isNew: known === undefined, hasNewSecret: secret !== '', ...fingerprint };
        const change = uris === undefined ? {} : { redirectUris: uris };
        return { result: record, record, entry: { kind: 'openid-client.put', actor, subject: host, details, change } };
      },
      audit,
    );
    const { leaf, node, port } = app;
    const names = activePolicy.users.flatMap(({ name, disabled }) => (disabled ? [] : name));
    const users = activePolicy.decisions.listAllowed(names, { leaf, node, port, app: host }).map(({ user }) => user);
    return { client: this.describe(host, users, stored), secret };
  }

  async remove(text: string, actor: string): Promise<boolean> {
    const host = readAppHost(text);
    return (await removeOpenIdClients(this.#deps, (each) => each === host, actor)).length > 0;
  }
}

/** Gives the issuer at `root` to the clients that have none recorded. Release 0.8 had only that issuer, and stored none. */
export async function recordMissingIssuers(
  { store, audit }: Pick<OpenIdClientDeps, 'store' | 'audit'>,
  root: string,
): Promise<void> {
  const clients = new Collection(store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient);
  const issuer = new Issuers(root).current;
  for (const { host } of (await clients.list()).filter((each) => each.issuer === undefined))
    await clients.update(
      host,
      (client) => ({ result: undefined, ...(client && { record: { ...client, issuer: client.issuer ?? issuer } }) }),
      audit,
    );
}

function explainEarlierIssuer(issuer: string, current: string): Explanation {
  return explain(
    `the app uses the issuer ${issuer}, which works only while the server answers at that earlier address with a certificate that the app trusts`,
    `you can change it in the app to ${current}, but an app that stores the issuer with each account then no longer recognizes its users`,
  );
}

/** Returns the error for adding a client that exists, or changing one that does not. Its remedy does what was meant. */
function wrongVerbError(
  host: string,
  known: OpenIdClientRecord | undefined,
  uris: readonly string[] | undefined,
  hasNoSecret: boolean,
): RegistryRequestError {
  const all = [...(known?.redirectUris ?? []), ...(uris ?? ['CALLBACK_PATH'])];
  const args = formatClientArguments(host, all) + (hasNoSecret ? ' --no-secret' : '');
  return known === undefined
    ? notFoundError('invalid', `${host} has no OpenID client`, suggest('add-openid-client', args, 'to create one,'))
    : new RegistryRequestError(
        'exists',
        `${host} already has an OpenID client`,
        suggest('edit-openid-client', args, 'to change it,'),
      );
}
