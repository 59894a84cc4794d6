import { RegistryLink } from '@xylem/control';
import type { Incarnation, InstanceNonce, LeafId, ProxyId, Random } from '@xylem/base';
import type { LinkEffect, LinkEvent, RegistryLinkStatus, RegistryView, RootEffect, RootEvent } from '@xylem/control';
import { status as Status } from '@grpc/grpc-js';
import type { MethodDefinition } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
import type { IdentityKeeper } from '@xylem/trust';
import type { registry as wire } from '@xylem/wire/registry';
import { Driver } from '@xylem/service';
import { unreachable } from '@xylem/base';
import { now } from '../clock.ts';
import type { Dials } from '../dials/dials.ts';
import { peerAddresses } from '../holders.ts';
import type { Journal } from '../journal.ts';
import type { Peers } from '../peers/peers.ts';
import type { Security } from '../security/security.ts';
import type { TunnelPlane } from '../tunnels/plane.ts';
import type { EnrolmentAddresses } from './enrolment-addresses.ts';
import { readMessage } from './messages.ts';
import { RegistrySession } from './session.ts';

/** Versions of the registry protocol that this build speaks. */
const PROTOCOL = { lowest: 1, highest: 1 } as const;
/** A registry answers within 5 s. */
const ANSWER_MS = 6_000;
const ROSTER_MS = 5_000;

export interface LinkOptions {
  readonly proxy: ProxyId;
  readonly domain: string;
  readonly registries: readonly string[];
  readonly tls: IdentityKeeper;
  readonly random: Random;
  readonly instanceNonce: InstanceNonce;
  readonly software: string;
}

/** host:port of each plane as other root proxies reach it. */
export interface Advertised {
  readonly peerAddress: string;
  readonly tunnelAddress: string;
}

/** What the news from registries is for. */
export interface LinkParts {
  readonly plane: TunnelPlane;
  readonly dials: Dials;
  readonly peers: Peers;
  readonly security: Security;
  readonly enrolment: EnrolmentAddresses;
  readonly journal: Journal;
}

/** What the view says of claims, for RootDiscovery. */
export type ClaimsObserved = Extract<RootEvent, { type: 'claimsObserved' }>;

type ClaimOrder = Extract<RootEffect, { type: 'recordClaim' | 'releaseClaim' }>;

/** Runs RegistryLink: keeps a session with one of the registries, and the newest view. */
export class Link {
  readonly #options: LinkOptions;
  readonly #parts: LinkParts;
  readonly #core: RegistryLink;
  readonly #driver: Driver<LinkEvent, LinkEffect>;
  readonly #left = Promise.withResolvers<boolean>();
  /** Set while there is no session. */
  #silent: { readonly since: number; readonly why: string } | undefined = { since: now(), why: '' };
  #advertised: Advertised = { peerAddress: '', tunnelAddress: '' };
  #session: { readonly number: number; readonly registry: string; readonly io: RegistrySession } | undefined;

  constructor(options: LinkOptions, parts: LinkParts) {
    this.#options = options;
    this.#parts = parts;
    this.#core = new RegistryLink(options.registries, options.random, now());
    this.#driver = new Driver(this.#core, (effect) => this.#perform(effect));
  }

  start(advertised: Advertised): void {
    this.#advertised = advertised;
    this.#driver.start();
  }

  status(): RegistryLinkStatus {
    return this.#core.status();
  }

  view(): RegistryView | undefined {
    return this.#core.view();
  }

  /** For how long there has been no session with a registry, and why; 0 while there is one. */
  silence(): { readonly silentMs: number; readonly why: string } {
    return this.#silent === undefined
      ? { silentMs: 0, why: '' }
      : { silentMs: now() - this.#silent.since, why: this.#silent.why };
  }

  /**
   * Sends what RootDiscovery wants recorded. Without a session nothing is sent: its loss was, or will be, told.
   *
   * @param traceparent Of the attach that waits for it; may be empty.
   */
  order(order: ClaimOrder, traceparent: string): void {
    const { leaf } = order;
    const request = BigInt(order.request);
    if (order.type === 'recordClaim') {
      const { agent, nonce } = order;
      this.#session?.io.sendClaim({ $case: 'acquire', value: { request, leaf, agent, nonce, traceparent } });
    } else {
      this.#session?.io.sendClaim({ $case: 'release', value: { request, leaf, token: order.token } });
    }
  }

  /** Calls a method of the registry that the session is with. Rejects with a StatusError: UNAVAILABLE at once without a session. */
  async unary<Request, Response>(
    method: MethodDefinition<Request, Response>,
    request: Request,
    deadlineMs = ANSWER_MS,
  ): Promise<Response> {
    if (this.#session !== undefined && this.#core.status().state === 'connected')
      return this.#session.io.unary(method, request, deadlineMs);
    throw new StatusError(Status.UNAVAILABLE, 'there is no session with a registry');
  }

  drain(): void {
    this.#driver.feed({ type: 'drainRequested' });
  }

  /** Removes this proxy's records. Resolves, within the deadline, with whether the registry said so. */
  async leave(deadlineMs: number): Promise<boolean> {
    this.#driver.feed({ type: 'leaveRequested', deadlineMs });
    const clean = await this.#left.promise;
    this.close();
    return clean;
  }

  /** Ends at once, as a crash would. */
  close(): void {
    this.#driver.stop();
    this.#session?.io.close();
    this.#session = undefined;
  }

  #perform(effect: LinkEffect): void {
    switch (effect.type) {
      case 'openSession':
        return this.#open(effect);
      case 'closeSession':
        return this.#close(effect.session);
      case 'sendHeartbeat':
        return this.#send(effect.session, { $case: 'heartbeat', value: { sequence: effect.sequence } });
      case 'sendDrain':
        return this.#send(effect.session, { $case: 'drain', value: {} });
      case 'sendLeave':
        return this.#send(effect.session, { $case: 'leave', value: {} });
      case 'reportConnected':
        this.#silent = undefined;
        return this.#connected(effect.incarnation);
      case 'reportLost':
        this.#silent = { since: now(), why: '' };
        this.#parts.journal.registryLost();
        return this.#parts.plane.registryLost();
      case 'reportMembership':
        return this.#parts.plane.membershipChanged(effect.snapshot);
      case 'reportClaims':
        return this.#parts.plane.claimsObserved({ ...effect, type: 'claimsObserved' });
      case 'reportLeft':
        return this.#left.resolve(effect.clean);
      default:
        return unreachable(effect);
    }
  }

  #open({ session, registry, incarnation }: Extract<LinkEffect, { type: 'openSession' }>): void {
    const { domain, tls } = this.#options;
    const hello = this.#hello(incarnation);
    const io = new RegistrySession(registry, domain, tls, hello, {
      message: (message) => this.#received(session, message),
      ended: (detail) => {
        this.#failed(registry, detail);
        this.#driver.feed({ type: 'sessionEnded', session, detail });
      },
    });
    this.#session = { number: session, registry, io };
  }

  #hello(incarnation: Incarnation): wire.ProxyHello {
    const { proxy, instanceNonce, software } = this.#options;
    return {
      minVersion: PROTOCOL.lowest,
      maxVersion: PROTOCOL.highest,
      proxy,
      instanceNonce,
      ...this.#advertised,
      software,
      incarnation,
      newestRevision: this.#core.status().revision ?? 0n,
    };
  }

  #received(session: number, message: wire.SessionResponse): void {
    const read = readMessage(message, session);
    const { plane, journal, enrolment } = this.#parts;
    if (read.kind === 'claim') {
      journal.claimAnswered(read.answer);
      return plane.claimAnswered(read.answer);
    }
    if (read.kind === 'security') return this.#securityChanged(read.security);
    if (read.kind === 'unknown') return;
    const { event } = read;
    this.#driver.feed(event);
    if (message.kind?.$case === 'welcome' && this.#session?.number === session)
      enrolment.welcomed(this.#session.registry, message.kind.value.enrolPort);
    if (event.type === 'refused') {
      this.#failed(this.#session?.registry ?? '', `${event.code}: ${event.detail}`);
      this.#close(session);
    }
    const view = this.#core.view();
    if (view === undefined) return;
    if (event.type === 'viewReceived') this.#viewChanged(view, undefined);
    if (event.type === 'viewDeltaReceived') this.#viewChanged(view, touchedLeaves(event.delta));
  }

  #connected(incarnation: Incarnation): void {
    const { plane, dials, security, journal } = this.#parts;
    journal.registryConnected(incarnation, this.status().registry ?? '');
    plane.registryConnected(incarnation);
    security.fill();
    void plane.roster.describe(ROSTER_MS).then(({ agents }) => dials.leavesKnown(agents.map(({ leaf }) => leaf)));
  }

  /** Policy, revocations, trust. */
  #securityChanged(told: wire.Security): void {
    this.#parts.plane.trustChanged(told.trustGeneration);
    this.#parts.security.update(told);
    this.#options.tls.trustChanged(Number(told.trustGeneration));
  }

  /** @param leaves Only claims of these changed; undefined: anything may have. */
  #viewChanged(view: RegistryView, leaves: ReadonlySet<LeafId> | undefined): void {
    this.#parts.dials.leavesKnown(leaves ?? view.leaves());
    if (leaves === undefined) this.#parts.peers.replace(peerAddresses(view));
  }

  #failed(registry: string, detail: string): void {
    this.#silent = { since: this.#silent?.since ?? now(), why: `${registry}: ${detail}` };
    this.#parts.journal.sessionFailed(registry, detail);
  }

  #send(session: number, kind: NonNullable<wire.SessionRequest['kind']>): void {
    if (this.#session?.number === session) this.#session.io.send(kind);
  }

  #close(session: number): void {
    if (this.#session?.number !== session) return;
    this.#session.io.close();
    this.#session = undefined;
  }
}

/** undefined when members changed: whether each holder is ready depends on them. */
function touchedLeaves(
  delta: Extract<LinkEvent, { type: 'viewDeltaReceived' }>['delta'],
): ReadonlySet<LeafId> | undefined {
  if (delta.members.length > 0 || delta.removedMembers.length > 0) return undefined;
  return new Set([...delta.claims, ...delta.removedClaims].map(({ leaf }) => leaf));
}
