import type { AuditLog } from '@xylem/audit';
import { OPENID_PATHS } from '@xylem/api';
import { explain, formatExplanation, suggest } from '@xylem/base';
import { parseHostPort } from '@xylem/net';
import { RegistryRequestError, notFoundError } from '@xylem/operations/errors';
import type { admin } from '@xylem/wire/admin';
import { Collection } from '../../store/collection.ts';
import { hashSecret, issueSecret } from '../../store/hashed-secrets.ts';
import { OPENID_CLIENTS_PREFIX, decodeOpenIdClient, fingerprintSecret } from '../../store/records/openid-records.ts';
import type { OpenIdClientRecord } from '../../store/records/openid-records.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import type { ActivePolicy } from '../policy/active-policy.ts';
import { removeOpenIdClients } from '../policy/app-clients.ts';
import { formatAppUrl, missingAppError, readAppHost } from '../policy/host-names.ts';
import { warnOfEmails } from './claims.ts';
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
  /** Empty if the registry does not know its public address. */
  readonly issuer: string;
  readonly #deps: OpenIdClientDeps;
  readonly #clients: Collection<OpenIdClientRecord>;

  constructor(deps: OpenIdClientDeps) {
    this.#deps = deps;
    this.#clients = new Collection(deps.store, OPENID_CLIENTS_PREFIX, decodeOpenIdClient);
    this.issuer = parseHostPort(deps.root) ? new URL(OPENID_PATHS.issuer, `https://${deps.root}`).href : '';
  }

  get isEmpty(): boolean {
    return this.#clients.mirrored.length === 0;
  }

  /** Returns the client of an existing app. It reads the store, so a removed secret fails at every registry at once. */
  async find(clientId: string): Promise<OpenIdClientRecord | undefined> {
    const isApp = this.#deps.activePolicy.rules.policy.apps?.has(clientId) === true;
    return isApp ? (await this.#clients.read(clientId)).record : undefined;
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
    return {
      issuer: this.issuer,
      clientId: host,
      redirectUris: client.redirectUris,
      warnings: explanations.map((warning) => formatExplanation(warning)),
      ...(explanations.length > 0 && { explainedWarnings: { explanations } }),
      secretFingerprint: fingerprintSecret(client),
    };
  }

  async put(request: admin.PutOpenIdClientRequest, actor: string): Promise<admin.PutOpenIdClientResponse> {
    const { activePolicy, audit, root } = this.#deps;
    const { isUpdate, replacesSecret, expectedRedirectUris: expected } = request;
    const host = readAppHost(request.host);
    await activePolicy.catchUp();
    const app = activePolicy.rules.policy.apps?.get(host);
    if (app === undefined) throw missingAppError(host);
    if (this.issuer === '')
      throw new RegistryRequestError('invalid', 'the issuer is unknown', "set root in the registry's configuration");
    const keepsUris = isUpdate && request.redirectUris.length === 0;
    const uris = keepsUris ? undefined : parseRedirectUris(request.redirectUris, formatAppUrl(host, root));
    const secret = isUpdate && !replacesSecret ? '' : SECRET_PREFIX + issueSecret().secret;
    const stored = await this.#clients.update(
      host,
      (known) => {
        if (isUpdate && known === undefined)
          throw notFoundError(
            'invalid',
            `${host} has no OpenID client`,
            suggest('add-openid-client', host, 'to create one,', `create one with: xylem apps openid add ${host}`),
          );
        if (!isUpdate && known !== undefined)
          throw new RegistryRequestError(
            'exists',
            `${host} already has an OpenID client`,
            suggest('edit-openid-client', host, 'to change it,'),
          );
        if (known !== undefined && expected !== undefined && expected !== known.redirectUris.join(' '))
          throw new RegistryRequestError(
            'conflict',
            `nothing was saved, because someone else has changed the redirect addresses to ${known.redirectUris.join(' ')}`,
            'check your list, and save it again',
          );
        const record = {
          host,
          secretHash: secret === '' ? (known?.secretHash ?? '') : hashSecret(secret),
          redirectUris: uris ?? known?.redirectUris ?? [],
          createdAtMs: known?.createdAtMs ?? Date.now(),
        };
        // The replay of a restore relies on the event naming only what was set.
        const fingerprint = secret !== '' && { fingerprint: fingerprintSecret(record) };
        const details = { isNew: known === undefined, hasNewSecret: secret !== '', ...fingerprint };
        const change = uris === undefined ? {} : { redirectUris: uris };
        return { result: record, record, entry: { kind: 'openid-client.put', actor, subject: host, details, change } };
      },
      audit,
    );
    const { leaf, node, port } = app;
    const users = activePolicy.users.flatMap(({ name: user, disabled }) =>
      !disabled && activePolicy.decisions.decide({ user, leaf, node, port, app: host }).allowed ? user : [],
    );
    return { client: this.describe(host, users, stored), secret };
  }

  async remove(text: string, actor: string): Promise<boolean> {
    const host = readAppHost(text);
    return (await removeOpenIdClients(this.#deps, (each) => each === host, actor)).length > 0;
  }
}
