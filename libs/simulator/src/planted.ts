import { DialFence } from '@xylem/control';
import type {
  LeafEffect,
  LeafEvent,
  RootEffect,
  RootEvent,
  LinkEffect,
  LinkEvent,
  RegistryEffect,
  RegistryEvent,
} from '@xylem/control';
import type { TxnOperation } from '@xylem/store/types';
import { PRODUCTION } from './cores.ts';
import type { CoreMakers } from './cores.ts';
import { simulate } from './run.ts';
import type { Violation } from './trace.ts';

interface Machine<Event, Effect> {
  handle(event: Event, now: number): void;
  pollEffect(): Effect | undefined;
}

/** Stands between a core and its shell. Each part left out lets everything through. */
interface Tap<Event, Effect> {
  /** What the core is told in place of an event. */
  event?(event: Event): readonly Event[];
  /** What the shell is asked to do in place of an effect; `tell` hands the core an event at once. */
  effect?(effect: Effect, tell: (event: Event) => void): readonly Effect[];
}

function tapped<Event, Effect, Core extends Machine<Event, Effect>>(core: Core, tap: Tap<Event, Effect>): Core {
  const handle = core.handle.bind(core);
  const pollEffect = core.pollEffect.bind(core);
  const ready: Effect[] = [];
  let at = 0;
  return Object.assign(core, {
    handle: (event: Event, now: number) => {
      at = now;
      for (const told of tap.event?.(event) ?? [event]) handle(told, now);
    },
    pollEffect: () => {
      while (ready.length === 0) {
        const effect = pollEffect();
        if (effect === undefined) return undefined;
        ready.push(...(tap.effect?.(effect, (event) => handle(event, at)) ?? [effect]));
      }
      return ready.shift();
    },
  });
}

type Mistake = Partial<CoreMakers>;

function leaf(tap: () => Tap<LeafEvent, LeafEffect>): Mistake {
  return { leaf: (config, host) => tapped(PRODUCTION.leaf(config, host), tap()) };
}

function root(tap: () => Tap<RootEvent, RootEffect>): Mistake {
  return { root: (config, host) => tapped(PRODUCTION.root(config, host), tap()) };
}

function link(tap: () => Tap<LinkEvent, LinkEffect>): Mistake {
  return { link: (registries, host) => tapped(PRODUCTION.link(registries, host), tap()) };
}

function registry(tap: () => Tap<RegistryEvent, RegistryEffect>): Mistake {
  return { registry: (config, host) => tapped(PRODUCTION.registry(config, host), tap()) };
}

/** Without the events or effects of one type. */
function deafTo<Event extends { readonly type: string }>(type: Event['type']): Tap<Event, never> {
  return { event: (event) => (event.type === type ? [] : [event]) };
}

function without<Effect extends { readonly type: string }>(type: Effect['type']): Tap<never, Effect> {
  return { effect: (effect) => (effect.type === type ? [] : [effect]) };
}

/** Deaf to all but the first event of a type. */
function onlyFirst<Event extends { readonly type: string }>(type: Event['type']): Tap<Event, never> {
  let known = false;
  return {
    event: (event) => {
      if (event.type !== type) return [event];
      const first = !known;
      known = true;
      return first ? [event] : [];
    },
  };
}

/** Changes the transactions that write a key of `area`. */
function rewrite(type: 'put' | 'delete', area: string, change: (txn: TxnOperation) => Partial<TxnOperation>): Mistake {
  return registry(() => ({
    effect: (effect) => {
      if (effect.type !== 'request' || effect.request.type !== 'txn') return [effect];
      const txn = effect.request;
      const touches = txn.success.some((step) => step.type === type && step.key.includes(`/${area}/`));
      return [touches ? { ...effect, request: { ...txn, ...change(txn) } } : effect];
    },
  }));
}

/** Writes to `area` compare no key of `compared`. */
function unguarded(type: 'put' | 'delete', area: string, compared: string): Mistake {
  return rewrite(type, area, ({ compares }) => ({
    compares: compares.filter(({ key }) => !key.includes(`/${compared}/`)),
  }));
}

/** Mistakes put around a core, never into product code: the checkers have to find each. */
export const PLANTED_BUGS: Readonly<Record<string, Mistake>> = {
  // Of a leaf agent.
  'backoff without a ceiling': {
    leaf: (config, host) => PRODUCTION.leaf({ ...config, backoffMinMs: 60_000, backoffMaxMs: 600_000 }, host),
  },
  'dials while idle': { leaf: (config, host) => PRODUCTION.leaf({ ...config, probeIntervalMs: 5_000 }, host) },
  'agent serves dials of any incarnation': {
    fence: () => Object.assign(new DialFence(), { check: () => undefined }),
  },
  'stale gossip is taken for the newest': leaf(() => {
    let revision = 1_000_000n;
    return {
      event: (event) => {
        if (event.type !== 'gossipReceived') return [event];
        revision += 1n;
        return [{ ...event, snapshot: { ...event.snapshot, revision } }];
      },
    };
  }),
  'permits are never given back after a failure': leaf(() => {
    let failures = 0;
    return {
      event: (event) => {
        if (event.type === 'dialFailed') failures += 1;
        return [event];
      },
      effect: (effect) => (effect.type === 'dial' && failures >= 8 ? [] : [effect]),
    };
  }),
  'that a claim is held goes unheard': leaf(() => deafTo('claimHeld')),
  'a claim that was granted goes unheard': leaf(() => deafTo('claimGranted')),
  'a drain announcement goes unheard, and the agent leaves at once': leaf(() => ({
    effect: (effect) =>
      effect.type === 'closeTunnel' && effect.reason === 'replaced' ? [{ ...effect, reason: 'drained' }] : [effect],
  })),
  'the agent never takes a silent proxy for dead': {
    agentLiveness: (host) => tapped(PRODUCTION.agentLiveness(host), without('declareDead')),
  },

  // Of a root proxy with its claims and its gossip.
  'the proxy never takes a silent agent for dead': {
    proxyLiveness: (host) => tapped(PRODUCTION.proxyLiveness(host), without('declareDead')),
  },
  'a tunnel that closes does not free its claim': root(() => deafTo('tunnelClosed')),
  'a claim is granted twice': root(() => ({
    effect: (effect) => (effect.type === 'reportHeld' ? [{ type: 'grantClaim', tunnel: effect.tunnel }] : [effect]),
  })),
  'an unknown outcome is taken for failure': root(() => ({
    event: (event) =>
      event.type === 'claimUnknown' ? [{ type: 'claimRefused', request: event.request, cause: 'held' }] : [event],
  })),
  'claims are released in memory only': root(() => ({
    effect: (effect, tell) => {
      if (effect.type !== 'releaseClaim') return [effect];
      tell({ type: 'claimReleased', request: effect.request });
      return [];
    },
  })),
  'the first membership is kept for ever': root(() => onlyFirst('membershipChanged')),
  'a new incarnation goes unnoticed': root(() => onlyFirst('registryConnected')),
  'a drain closes before it announces': root(() => ({
    effect: (effect) =>
      effect.type === 'announceDrain'
        ? [{ type: 'closeTunnel', tunnel: effect.tunnel, reason: 'drain-deadline', detail: 'stops' }]
        : [effect],
  })),
  'a challenge is decided without asking': root(() => without('challengeTunnel')),

  // Of a root proxy with its registries.
  'a lost registry is not reported': link(() => without('reportLost')),

  // Of a registry; most of them have been made around etcd elsewhere.
  'a release is not guarded by its token': rewrite('delete', 'claims', () => ({ compares: [] })),
  'claims hang on no lease': rewrite('put', 'claims', ({ success }) => ({
    success: success.map((step) => (step.type === 'put' ? { ...step, lease: 0n } : step)),
  })),
  'a claim is recorded over the one that is there': unguarded('put', 'claims', 'claims'),
  'an older instance goes without its claims': registry(() => ({
    effect: (effect, tell) => {
      if (effect.type !== 'request' || effect.request.type !== 'leaseRevoke') return [effect];
      const outcome = { status: 'failed', cause: 'lease-not-found', detail: 'planted' } as const;
      tell({ type: 'storeReplied', operation: effect.operation, outcome });
      return [];
    },
  })),
  'compaction of a watch goes unnoticed': registry(() => deafTo('watchCompacted')),
  'leases are never kept alive': registry(() => without('keepAlive')),
};

/** Runs seeds from 1 on until a promise breaks, which has to happen within `maxSeeds`. */
export function catchBug(name: string, maxSeeds: number): { seed: number; violation: Violation | undefined } {
  for (let seed = 1; ; seed += 1) {
    const { violation } = simulate({ seed, cores: PLANTED_BUGS[name] ?? {} });
    if (violation !== undefined || seed >= maxSeeds) return { seed, violation };
  }
}
