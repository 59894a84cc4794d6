/**
 * Serves SCIM 2.0 (RFC 7644) to identity providers. The requests pass through a root proxy, which can read the token, so
 * SCIM can only take access away: see users.ts and groups.ts.
 */
import { RateQuota, findJsonExcess, isRecord, parseJson, quote } from '@xylem/base';
import type { AuditLog } from '@xylem/audit';
import { RegistryRequestError } from '@xylem/operations/errors';
import type { registry as wire } from '@xylem/wire/registry';
import { toRequestError } from '../../error-mapping.ts';
import { applyPatch, readResource } from './edit.ts';
import type { Edit } from './edit.ts';
import { ScimError } from './error.ts';
import type { Attributes } from './filter.ts';
import { ScimGroups } from './groups.ts';
import { indexBySubject } from './matching.ts';
import { listResponse, project, render, search } from './query.ts';
import type { Parameters } from './query.ts';
import { listCandidateNames } from './records.ts';
import type { ScimGroupRecord, ScimUserRecord } from './records.ts';
import { ResourceStore } from './resource-store.ts';
import type { Resource } from './resource-store.ts';
import { describeProvider, describeTypes } from './schemas.ts';
import { ScimTokenStore } from './tokens.ts';
import { ScimUsers } from './users.ts';
import type { ScimUsersDeps } from './users.ts';

export interface ScimServiceDeps extends ScimUsersDeps {
  readonly audit: AuditLog;
}

export interface ScimStatus {
  readonly users: number;
  readonly inactiveUsers: number;
  readonly groups: number;
  /** The enabled single sign-on users that no SCIM user matches, and whom the provider therefore cannot deactivate. */
  readonly unmatchedUsers: string[];
}

interface Call {
  readonly method: string;
  readonly body: unknown;
  readonly parameters: Parameters;
  readonly base: string;
  readonly actor: string;
}

interface Answer {
  readonly status: number;
  readonly body?: object;
  readonly location?: string;
}

/** Rate limit per token on each replica. Entra ID requires an endpoint to accept 25 requests a second. */
const RATE = { perSecond: 50, burst: 1_000 } as const;
/** Fits the largest group, with four attributes for each member. */
const MAX_BODY_VALUES = 110_000;
const MAX_RATE_LIMITED_TOKENS = 100;
/** Fits every standard attribute with its schema's URN. */
const MAX_PARAMETER_CHARACTERS = 8_192;

export class ScimService {
  readonly tokens: ScimTokenStore;
  readonly #deps: ScimServiceDeps;
  readonly #users: ResourceStore<ScimUserRecord>;
  readonly #groups: ResourceStore<ScimGroupRecord>;
  readonly #rate = new RateQuota(RATE, MAX_RATE_LIMITED_TOKENS);

  constructor(deps: ScimServiceDeps) {
    const { store, users, audit } = deps;
    const scimUsers = new ScimUsers(deps);
    this.#deps = deps;
    this.tokens = new ScimTokenStore(store, audit);
    this.#users = new ResourceStore(scimUsers, store, audit);
    this.#groups = new ResourceStore(new ScimGroups(store, users, scimUsers), store, audit);
  }

  /** Answers one HTTP request. Rejects only on an internal error. */
  async answer(request: wire.ScimRequest): Promise<wire.ScimResponse> {
    try {
      const { status, body, location = '' } = await this.#route(request, await this.#authenticate(request));
      return { status, body: body === undefined ? '' : JSON.stringify(body), location, retryAfterS: 0, allow: '' };
    } catch (cause) {
      const error = cause instanceof ScimError ? cause : toRequestError(cause);
      if (error === undefined) throw cause;
      const { status, message } = error;
      const schemas = ['urn:ietf:params:scim:api:messages:2.0:Error'];
      const own =
        error instanceof ScimError
          ? { scimType: error.scimType, detail: message }
          : { detail: error.remedy === '' ? message : `${message}; ${error.remedy}` };
      const { retryAfter: retryAfterS = 0, allow = '' } = error instanceof ScimError ? {} : error;
      return {
        status,
        body: JSON.stringify({ schemas, status: String(status), ...own }),
        location: '',
        retryAfterS,
        allow,
      };
    }
  }

  async status(): Promise<ScimStatus> {
    const users = await this.#deps.users.list();
    const bySubject = indexBySubject(users);
    const matched = new Set<string>();
    let inactiveUsers = 0;
    const people = await this.#users.listIds((person) => {
      const former = person.formerUsers.map(({ name }) => name);
      for (const name of [...listCandidateNames(person), ...bySubject(person), ...former]) matched.add(name);
      if (!person.attributes.active) inactiveUsers += 1;
      return true;
    });
    const groups = await this.#groups.listIds();
    const unmatched = users.filter(({ name, external, disabled }) => external && !disabled && !matched.has(name));
    return {
      users: people.length,
      inactiveUsers,
      groups: groups.length,
      unmatchedUsers: unmatched.map(({ name }) => name),
    };
  }

  /** Returns the actor for the audit log. */
  async #authenticate({ token, address }: wire.ScimRequest): Promise<string> {
    const name = await this.tokens.verify(token);
    if (name === undefined) {
      const entry = { kind: 'scim.refused', actor: 'anonymous', subject: 'SCIM', details: { address } } as const;
      this.#deps.audit.record({ ...entry, outcome: 'denied' });
      throw new RegistryRequestError(
        'token-refused',
        'the SCIM token is not valid',
        'create one: xylem users scim add',
      );
    }
    if (this.#rate.take(name, performance.now()).kind === 'granted') return `scim/${name}`;
    throw new RegistryRequestError('too-many', 'too many requests with this token', 'try again', { retryAfter: 1 });
  }

  async #route({ method, path, query, body: text, baseUrl: base }: wire.ScimRequest, actor: string): Promise<Answer> {
    const [endpoint = '', id, ...rest] = path.split('/').filter(Boolean).map(decodeSegment);
    const isSearch = (id ?? endpoint) === '.search';
    const excess = findJsonExcess(text, MAX_BODY_VALUES);
    if (excess !== undefined) throw new ScimError('invalidSyntax', `the request body ${excess}`);
    const body = parseJson(text);
    const parameters = readParameters(isSearch ? body : Object.fromEntries(new URLSearchParams(query)));
    const stores = [this.#users, this.#groups];
    const store = stores.find(({ type }) => type.endpoint === endpoint);
    if (rest.length > 0) throw unknownPath(path);
    if (isSearch && (store !== undefined || id === undefined)) {
      requireMethod(method, 'POST');
      return { status: 200, body: await search(store === undefined ? stores : [store], parameters, base) };
    }
    if (store !== undefined) return serveResource(store, id, { method, body, parameters, base, actor });
    if (endpoint === 'Me' || endpoint === 'Bulk')
      throw new RegistryRequestError('unknown', `/${endpoint} is not supported`, '', { status: 501 });
    const document = findDiscoveryDocument(endpoint, id, base);
    if (document === undefined) throw unknownPath(path);
    requireMethod(method, 'GET');
    // Reject filters, so that a client does not mistake the unfiltered document for a match (RFC 7644, section 4).
    if (parameters('filter') !== undefined)
      throw new RegistryRequestError('denied', `/${endpoint} cannot be filtered`, 'omit the filter');
    return { status: 200, body: document };
  }
}

async function serveResource(store: ResourceStore<Resource>, id: string | undefined, call: Call): Promise<Answer> {
  const { method, body, parameters, base, actor } = call;
  const { type } = store;
  const answer = (status: number, record: Resource): Answer => ({
    status,
    body: project(type, render(type, record, base), parameters),
    location: `${base}/${type.endpoint}/${record.id}`,
  });
  /** If a request omits `active`, keep the stored value, so that such a request never reactivates a user. */
  const replace = ({ active = true }: Attributes): Edit => {
    const edit = readResource(type, body);
    return { ...edit, attributes: { active, ...edit.attributes } };
  };
  if (id === undefined) {
    requireMethod(method, 'GET', 'POST');
    if (method === 'GET') return { status: 200, body: await search([store], parameters, base) };
    return answer(201, await store.create(replace({}), actor));
  }
  requireMethod(method, 'GET', 'PUT', 'PATCH', 'DELETE');
  if (method === 'GET') return answer(200, await store.get(id));
  if (method === 'PUT') return answer(200, await store.update(id, replace, actor));
  if (method === 'PATCH')
    return answer(200, await store.update(id, (current) => applyPatch(type, current, body), actor));
  await store.delete(id, actor);
  return { status: 204 };
}

function findDiscoveryDocument(endpoint: string, id: string | undefined, base: string): object | undefined {
  if (endpoint === 'ServiceProviderConfig' && id === undefined) return describeProvider(base);
  if (endpoint !== 'ResourceTypes' && endpoint !== 'Schemas') return undefined;
  const documents = describeTypes(endpoint, base);
  return id === undefined ? listResponse(documents) : documents.find((document) => document.id === id);
}

function readParameters(source: unknown): Parameters {
  if (!isRecord(source)) throw new ScimError('invalidSyntax', 'the request body must be a JSON object');
  const values = new Map(Object.entries(source).map(([name, value]) => [name.toLowerCase(), value]));
  const read: Parameters = (name) => {
    const given = [values.get(name.toLowerCase()) ?? []].flat();
    return given.length === 0
      ? undefined
      : given.map((each) => (typeof each === 'string' ? each : quote(each))).join(',');
  };
  // Validate these parameters now, because they are applied to the response only after any change has been stored.
  for (const name of ['attributes', 'excludedAttributes'])
    if ((read(name)?.length ?? 0) > MAX_PARAMETER_CHARACTERS)
      throw new ScimError('invalidValue', `${name} has more than ${MAX_PARAMETER_CHARACTERS} characters; list fewer`);
  return read;
}

function decodeSegment(segment: string): string {
  try {
    return decodeURIComponent(segment);
  } catch {
    return segment;
  }
}

function requireMethod(method: string, ...allowed: readonly string[]): void {
  if (allowed.includes(method)) return;
  throw new RegistryRequestError('unknown', 'method not allowed', `use ${allowed.join(' or ')}`, {
    status: 405,
    allow: allowed.join(', '),
  });
}

function unknownPath(path: string): RegistryRequestError {
  return new RegistryRequestError('unknown', `no such endpoint: ${quote(path)}`, 'the base URL ends in /scim/v2');
}
