/** Shows the site's owner who connects: in the site log, and in the report that `xylem site` asks for. */
import type { OwnerGate } from '@xylem/agent/owner/gate';
import { SiteLog } from '@xylem/agent/owner/log';
import type { SiteReport, SiteSession } from '@xylem/agent/owner/report';
import type { DialRefusal, DialRequester } from '@xylem/agent/trust/dial-admission';
import { BoundedMap } from '@xylem/base';
import type { Connection } from '@xylem/connection';
import type { SignedLogin } from '@xylem/pki/signers';
import { EVENT } from '@xylem/service';
import type { Log } from '@xylem/service';

type ByteCounts = Pick<SiteSession, 'upBytes' | 'downBytes'>;
export type SessionFacts = Omit<SiteSession, keyof ByteCounts>;

const MAX_LOGINS = 32;

export class SiteObserver {
  readonly #owner: OwnerGate;
  readonly #log: Log;
  readonly #file: SiteLog;
  readonly #sessions = new Map<Connection, () => SiteSession>();
  readonly #logins = new BoundedMap<string, SignedLogin>(MAX_LOGINS);

  constructor(directory: string, owner: OwnerGate, log: Log) {
    this.#owner = owner;
    this.#log = log;
    this.#file = new SiteLog(directory, (detail) => log.warn(EVENT.siteProblem, { detail }));
    this.#warn();
  }

  /** Records a change of the switch or the lock. */
  changed(): void {
    const { open, lock } = this.#owner.state;
    const openings = open.map(({ node = 'site', until }) => `${node} open${until ? ` until ${until}` : ''}`);
    const detail = `${openings.join(', ') || 'site closed'}; locked: ${lock ? (lock.nodes?.join(', ') ?? 'all') : 'no'}`;
    this.#file.add('changed', { detail });
    this.#log.info(EVENT.siteChanged, { detail });
    this.#warn();
  }

  refused({ user, detail }: DialRefusal, target: string): void {
    this.#file.add('refused', { user, target, detail });
  }

  connected(requester: DialRequester, target: string, account: string | undefined): SessionFacts {
    const { user, signed } = requester;
    if (signed !== undefined) this.#logins.set(signed.key, signed);
    const facts = { user, target, account, signedBy: this.#owner.identifySigner(requester) };
    this.#file.add('connected', facts);
    return { ...facts, since: new Date().toISOString() };
  }

  /** Lists a connection until `ended` is called. */
  follow(carried: Connection, describe: () => SiteSession): void {
    this.#sessions.set(carried, describe);
  }

  ended(carried: Connection, end: ByteCounts & { readonly detail: string }): void {
    const session = this.#sessions.get(carried)?.();
    if (this.#sessions.delete(carried))
      this.#file.add('ended', { ...session, ...end, detail: end.detail.slice(0, 256) });
  }

  /** Applies the owner's files first, so that the caller learns the effect of a change that it has just made. */
  report(): SiteReport {
    this.#owner.reload();
    this.flush();
    const { state } = this.#owner;
    return {
      ...state,
      problems: state.problems.concat(this.#file.problem ?? []),
      sessions: Array.from(this.#sessions.values(), (describe) => describe()),
      logins: [...this.#logins.values()],
    };
  }

  flush(): void {
    this.#file.flush();
  }

  #warn(): void {
    for (const detail of this.#owner.state.problems) this.#log.warn(EVENT.siteProblem, { detail });
  }
}
