/** Shows the site's owner who connects: in the site log, and in the report that `xylem site` asks for. */
import { randomUUID } from 'node:crypto';
import type { DialVerdict } from '@xylem/agent/grants/issuer';
import type { OwnerGate } from '@xylem/agent/owner/gate';
import { SiteLog, describeOwnerState } from '@xylem/agent/owner/log';
import { deriveSiteAuthorization } from '@xylem/agent/owner/report';
import type { SiteReport, SiteSession } from '@xylem/agent/owner/report';
import { deriveUpdateAuthorization, unsavedSchema } from '@xylem/agent/owner/unsaved';
import { isVisitor } from '@xylem/agent/trust/dial-authenticator';
import type { DialActor } from '@xylem/agent/trust/dial-authenticator';
import { formatPort } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { isStandbyRequest } from '@xylem/connection';
import type { Connection, DialOutcome } from '@xylem/connection';
import type { SignedLogin } from '@xylem/pki/signers';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';
import type { carry } from '@xylem/wire';

type ByteCounts = Pick<SiteSession, 'upBytes' | 'downBytes'>;
export type SessionFacts = Omit<SiteSession, keyof ByteCounts>;

interface DialResult {
  /** The verdict and the resolved port are missing if the dial did not reach authorization. */
  readonly verdict?: DialVerdict;
  readonly port?: number;
  readonly outcome: DialOutcome | 'cancelled';
  readonly detail: string;
}

const MAX_LOGINS = 32;
/** Maximum length of each logged string that the sender of a dial can influence. */
const MAX_TEXT = 512;

export function toActorFields({
  user,
  delegation,
  ...actor
}: DialActor): Pick<SiteSession, 'user' | 'delegate' | 'visitor'> {
  return { user, ...(delegation && { delegate: delegation.name }), ...(isVisitor(actor) && { visitor: true }) };
}

export class SiteObserver {
  readonly #owner: OwnerGate;
  readonly #log: Log;
  readonly #file: SiteLog | undefined;
  readonly #sessions = new Map<Connection, () => SiteSession>();
  readonly #logins = new BoundedMap<string, SignedLogin>(MAX_LOGINS);
  #challenge = randomUUID();

  /** @param directory Undefined if the agent keeps no site log. */
  constructor(directory: string | undefined, owner: OwnerGate, log: Log) {
    this.#owner = owner;
    this.#log = log;
    if (directory !== undefined)
      this.#file = new SiteLog(directory, (detail) => log.warn(EVENT.siteProblem, { detail }));
    this.#warn();
  }

  /**
   * Logs the state of the site owner's switch and lock, whose files may have been edited while no agent was running.
   */
  started(): void {
    this.#file?.add('started', { detail: describeOwnerState(this.#owner.state) });
  }

  /** Logs a change to the site owner's switch or lock. */
  changed(): void {
    const detail = describeOwnerState(this.#owner.state);
    this.#file?.add('changed', { detail });
    this.#log.info(EVENT.siteChanged, { detail });
    this.#warn();
  }

  /** Records the outcome of a dial. Returns the session if the dial has opened one. */
  dialled(
    open: carry.Open,
    { verdict, port = open.target?.port ?? 0, outcome, detail }: DialResult,
  ): SessionFacts | undefined {
    const requester = verdict?.requester;
    const facts = {
      ...(requester && { ...toActorFields(requester), signedBy: this.#owner.identifySigner(requester) }),
      target: `${open.target?.node.slice(0, MAX_TEXT) ?? ''}:${formatPort(port)}`,
      account: verdict?.kind === 'granted' ? verdict.account : undefined,
    };
    const entry = { ...facts, source: open.publishedClient?.source.slice(0, MAX_TEXT) };
    if (verdict?.kind !== 'granted' || outcome !== 'connected') {
      const event = verdict?.kind === 'granted' && outcome !== 'denied' ? 'failed' : 'refused';
      // Cancelling a dial must not hide why it was refused.
      const cause = verdict?.kind === 'refused' ? verdict.detail : detail;
      this.#file?.add(event, { ...entry, outcome, detail: cause.slice(0, MAX_TEXT) });
      return undefined;
    }
    if (open.resume !== undefined) {
      if (!isStandbyRequest(open.resume)) this.#file?.add('resumed', entry);
      return undefined;
    }
    const { user, signed } = verdict.requester;
    if (signed !== undefined) this.#logins.set(signed.key, signed);
    this.#file?.add('connected', entry);
    return { ...facts, user, since: new Date().toISOString() };
  }

  /** Lists a connection until `ended` is called. */
  follow(carried: Connection, describe: () => SiteSession): void {
    this.#sessions.set(carried, describe);
  }

  ended(carried: Connection, end: ByteCounts & { readonly detail: string }): void {
    const session = this.#sessions.get(carried)?.();
    if (this.#sessions.delete(carried))
      this.#file?.add('ended', { ...session, ...end, detail: end.detail.slice(0, 256) });
  }

  /**
   * Builds the report for `xylem site`. Reloads the owner's files first, so that the report reflects a change that the
   * caller has just made.
   */
  async report(): Promise<SiteReport> {
    this.#owner.reload();
    await this.flush();
    const { state } = this.#owner;
    return {
      ...state,
      problems: state.problems.concat(this.#file?.problems ?? []),
      sessions: Array.from(this.#sessions.values(), (describe) => describe()),
      logins: [...this.#logins.values()].reverse(),
      challenge: this.#challenge,
    };
  }

  deriveAuthorization(keyPem: string, isUpdate: boolean): string {
    return isUpdate ? deriveUpdateAuthorization(keyPem, this.#challenge) : deriveSiteAuthorization(keyPem);
  }

  /** Replaces the restrictions that `xylem site` could not store. Throws if they are malformed. */
  update(body: unknown): void {
    this.#owner.setUnsaved(unsavedSchema.parse(body));
    this.#challenge = randomUUID();
  }

  async flush(): Promise<void> {
    await this.#file?.flush();
  }

  #warn(): void {
    for (const detail of this.#owner.state.problems) this.#log.warn(EVENT.siteProblem, { detail });
  }
}
