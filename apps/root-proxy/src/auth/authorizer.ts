import { parsePort, unescapeUserName } from '@xylem/base';
import type { Target } from '@xylem/base';
import {
  readCanonicalPolicy,
  decide,
  decideSomePort,
  denialText,
  isAdmin,
  isOpenWay,
  mayPublish,
} from '@xylem/trust/policy';
import type { DialQuestion, Policy } from '@xylem/trust/policy';
import type { registry as wire } from '@xylem/wire/registry';

/** Registries' own administrators: `admin@r1`. No policy lists them, and no other user may have such a name. */
const OWN_ADMIN = 'admin@';

/** A dial that a user asks for. `port` 0: the node's only port, not known yet. */
export interface DialAccessRequest extends Target {
  readonly user: string;
  /** This root proxy, or the one it came to, records the shell that the dial is for. */
  readonly isRecorded?: boolean | undefined;
}

type PolicyPart = Pick<wire.Security, 'revision' | 'policyVersion' | 'policy' | 'groups' | 'published'>;

/** What a user lets people without a client reach. */
export interface PublishedDial extends DialAccessRequest {
  /** A port of the root proxies, or a host name. */
  readonly at: string;
}

const NOTHING: Policy = { groups: new Map(), admins: [], rules: [], cutOpenConnections: true };
const NO_APPS: ReadonlyMap<string, Target> = new Map();
const UNKNOWN =
  'this root proxy has not heard from a registry yet, so it allows nothing; try again soon or another one';
const UNREADABLE = 'this root proxy cannot read the policy of the registry, so it allows nothing; update it';

/**
 * Who may dial what, as the registries told last. Denies everything until they have; without them what they told last stays.
 */
export class DialAuthorizer {
  #policy = NOTHING;
  #groups: ReadonlyMap<string, readonly string[]> = new Map();
  #problem: string | undefined = UNKNOWN;
  /** Of the newest message; they may come over another session. */
  #revision = -1n;
  /** Of the policy in force; undefined before the first. */
  #text: string | undefined;
  #groupsText = '';
  /** By place; without those that the policy does not allow. */
  #published: ReadonlyMap<string, PublishedDial> = new Map();
  #version: number | undefined;
  readonly #onProblem: (detail: string) => void;

  /** @param onProblem Told when the policy cannot be read. */
  constructor(onProblem: (detail: string) => void) {
    this.#onProblem = onProblem;
  }

  /** Why all dials are refused for now, in words for the user; undefined when the policy decides. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** Of the policy in force here; 0 when none was ever set, undefined before the first word of a registry. */
  get version(): number | undefined {
    return this.#version;
  }

  /** Whether connections that a new policy would deny are to be cut. */
  get cutsOpenConnections(): boolean {
    return this.#policy.cutOpenConnections;
  }

  /** True when somebody may dial more or less than before, or might. */
  update({ revision, policyVersion, policy, groups, published }: PolicyPart): boolean {
    if (revision < this.#revision) return false;
    this.#revision = revision;
    this.#version = Number(policyVersion);
    const groupsText = JSON.stringify([groups, published]);
    if (policy === this.#text && groupsText === this.#groupsText) return false;
    this.#groupsText = groupsText;
    // A format 2 registry passes names on as the store spells them.
    this.#groups = new Map(groups.map((entry) => [unescapeUserName(entry.user), entry.groups]));
    if (policy !== this.#text) this.#read(policy);
    const dials = published.flatMap(({ at, user, target }) => (target === undefined ? [] : { ...target, at, user }));
    this.#published = new Map(dials.filter((one) => this.#mayPublish(one)).map((one) => [one.at, one]));
    return true;
  }

  /** Takes a tenth of a second for the largest, so only when it is another one. */
  #read(policy: string): void {
    this.#text = policy;
    const read = policy === '' ? NOTHING : readCanonicalPolicy(policy);
    this.#problem = read === undefined ? UNREADABLE : undefined;
    if (read === undefined) this.#onProblem(UNREADABLE);
    this.#policy = read ?? NOTHING;
  }

  /** Why this may not be dialled, in words for the user; undefined when it may. */
  denial(dial: DialAccessRequest): string | undefined {
    if (this.#problem !== undefined) return this.#problem;
    const question = this.#questionOf(dial);
    // Only the root proxy with the tunnel knows the node's port. It decides again then.
    const isLater = dial.port === 0;
    const decision = isLater ? decideSomePort(this.#policy, question) : decide(this.#policy, question);
    return isOpenWay(decision, isLater || dial.isRecorded === true) ? undefined : denialText(decision, question);
  }

  /** Whether the policy demands that a shell there is recorded. */
  mustRecord(dial: DialAccessRequest): boolean {
    return decide(this.#policy, this.#questionOf(dial)).recordedBy !== undefined;
  }

  /** Whether there is a way for this user. */
  mayDial(dial: DialAccessRequest): boolean {
    return this.denial({ ...dial, isRecorded: true }) === undefined;
  }

  isAdmin(user: string): boolean {
    return user.startsWith(OWN_ADMIN) || isAdmin(this.#policy, user, this.#groups.get(user) ?? []);
  }

  /** By host name. */
  get apps(): ReadonlyMap<string, Target> {
    return this.#policy.apps ?? NO_APPS;
  }

  get published(): ReadonlyMap<string, PublishedDial> {
    return this.#published;
  }

  #mayPublish(dial: PublishedDial): boolean {
    return mayPublish(this.#policy, this.#questionOf(dial), parsePort(dial.at) ?? dial.at);
  }

  #questionOf({ user, leaf, node, port }: DialAccessRequest): DialQuestion {
    return { user, groups: this.#groups.get(user) ?? [], leaf, node, port };
  }
}
