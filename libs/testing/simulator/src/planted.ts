import { DialFence } from '@xylem/discovery';
import type {
  LeafEffect,
  LeafEvent,
  RootEffect,
  RootEvent,
  LinkEffect,
  LinkEvent,
  RegistryEffect,
  RegistryEvent,
} from '@xylem/discovery';
import type { TxnOperation } from '@xylem/store/types';
import { PRODUCTION_CORES } from './cores.ts';
import type { CoreFactories } from './cores.ts';
import { checkOverload } from './overload.ts';
import { simulate } from './run.ts';
import type { Violation } from './trace.ts';

interface Machine<Event, Effect> {
  handle(event: Event, now: number): void;
  pollEffect(): Effect | undefined;
}

/** Intercepts a state machine's events and effects. An omitted hook passes everything through. */
interface Tap<Event, Effect> {
  /** Returns the events to deliver instead of `event`. */
  event?(event: Event): readonly Event[];
  /** Returns the effects to emit instead of `effect`. `inject` delivers an event to the state machine immediately. */
  effect?(effect: Effect, inject: (event: Event) => void): readonly Effect[];
}

function tapped<Event, Effect, Core extends Machine<Event, Effect>>(core: Core, tap: Tap<Event, Effect>): Core {
  const handle = core.handle.bind(core);
  const pollEffect = core.pollEffect.bind(core);
  const ready: Effect[] = [];
  let at = 0;
  return Object.assign(core, {
    handle: (event: Event, now: number) => {
      at = now;
      for (const mapped of tap.event?.(event) ?? [event]) handle(mapped, now);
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

type PlantedBug = Partial<CoreFactories>;

function leaf(tap: () => Tap<LeafEvent, LeafEffect>): PlantedBug {
  return { leaf: (config, host) => tapped(PRODUCTION_CORES.leaf(config, host), tap()) };
}

function root(tap: () => Tap<RootEvent, RootEffect>): PlantedBug {
  return { root: (config, host) => tapped(PRODUCTION_CORES.root(config, host), tap()) };
}

function link(tap: () => Tap<LinkEvent, LinkEffect>): PlantedBug {
  return { link: (registries, host) => tapped(PRODUCTION_CORES.link(registries, host), tap()) };
}

function registry(tap: () => Tap<RegistryEvent, RegistryEffect>): PlantedBug {
  return { registry: (config, host) => tapped(PRODUCTION_CORES.registry(config, host), tap()) };
}

/** Drops all events of one type. */
function dropEvents<Event extends { readonly type: string }>(type: Event['type']): Tap<Event, never> {
  return { event: (event) => (event.type === type ? [] : [event]) };
}

function dropEffects<Effect extends { readonly type: string }>(type: Effect['type']): Tap<never, Effect> {
  return { effect: (effect) => (effect.type === type ? [] : [effect]) };
}

/** Drops all but the first event of one type. */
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
function rewrite(
  type: 'put' | 'delete',
  area: string,
  change: (txn: TxnOperation) => Partial<TxnOperation>,
): PlantedBug {
  return registry(() => ({
    effect: (effect) => {
      if (effect.type !== 'request' || effect.request.type !== 'txn') return [effect];
      const txn = effect.request;
      const touches = txn.success.some((step) => step.type === type && step.key.includes(`/${area}/`));
      return [touches ? { ...effect, request: { ...txn, ...change(txn) } } : effect];
    },
  }));
}

/** Removes the comparisons on `compared` keys from transactions that write to `area`. */
function unguarded(type: 'put' | 'delete', area: string, compared: string): PlantedBug {
  return rewrite(type, area, ({ compares }) => ({
    compares: compares.filter(({ key }) => !key.includes(`/${compared}/`)),
  }));
}

/** Starts 40 handshakes in each second of real time, of whichever class, and refuses those that would wait over 5 s. */
const FIXED_RATE: PlantedBug = {
  handshakes: (host) => {
    let nextAt = 0;
    return {
      request(_claimed, _network, decide) {
        const startAt = Math.max(nextAt, host.now());
        if (startAt - host.now() > 5_000) {
          decide(false);
          return () => undefined;
        }
        nextAt = startAt + 25;
        return host.at(startAt, () => decide(true));
      },
    };
  },
};

/** Cancels the growth of the delay after each further refusal. */
const FIXED_RETRY = leaf(() => {
  let refusals = 0;
  return {
    event: (event) => {
      if (event.type === 'claimGranted') refusals = 0;
      if (event.type !== 'dialFailed' || event.retryAfterMs === 0) return [event];
      refusals += 1;
      return [{ ...event, retryAfterMs: event.retryAfterMs / refusals }];
    },
  };
});

/** Bugs that show only on a finite CPU. */
const OVERLOAD_BUGS: Readonly<Record<string, PlantedBug>> = {
  'handshakes and retries have fixed rates': { ...FIXED_RATE, ...FIXED_RETRY },
  'agents do not back off under overload': FIXED_RETRY,
};

/** Deliberate bugs that wrap the state machines without changing production code. The checkers must catch each. */
export const PLANTED_BUGS: Readonly<Record<string, PlantedBug>> = {
  // Leaf agent bugs.
  'backoff without a ceiling': {
    leaf: (config, host) => PRODUCTION_CORES.leaf({ ...config, backoffMinMs: 60_000, backoffMaxMs: 600_000 }, host),
  },
  'dials while idle': { leaf: (config, host) => PRODUCTION_CORES.leaf({ ...config, probeIntervalMs: 5_000 }, host) },
  'agent serves dials of any incarnation': {
    fence: () => Object.assign(new DialFence(), { check: () => undefined }),
  },
  'stale gossip is treated as the newest': leaf(() => {
    let revision = 1_000_000n;
    return {
      event: (event) => {
        if (event.type !== 'gossipReceived') return [event];
        revision += 1n;
        return [{ ...event, snapshot: { ...event.snapshot, revision } }];
      },
    };
  }),
  'permits leak after a failed dial': leaf(() => {
    let failures = 0;
    return {
      event: (event) => {
        if (event.type === 'dialFailed') failures += 1;
        return [event];
      },
      effect: (effect) => (effect.type === 'dial' && failures >= 8 ? [] : [effect]),
    };
  }),
  'the agent ignores claimHeld': leaf(() => dropEvents('claimHeld')),
  'the agent ignores claimGranted': leaf(() => dropEvents('claimGranted')),
  'the agent closes a tunnel as drained without a drain announcement': leaf(() => ({
    effect: (effect) =>
      effect.type === 'closeTunnel' && effect.reason === 'replaced' ? [{ ...effect, reason: 'drained' }] : [effect],
  })),
  'the agent never detects a dead root proxy': {
    agentLiveness: (host) => tapped(PRODUCTION_CORES.agentLiveness(host), dropEffects('declareDead')),
  },

  // Root proxy bugs in claims and gossip.
  'the root proxy never detects a dead agent': {
    proxyLiveness: (host) => tapped(PRODUCTION_CORES.proxyLiveness(host), dropEffects('declareDead')),
  },
  'a tunnel that closes does not free its claim': root(() => dropEvents('tunnelClosed')),
  'a claim is granted twice': root(() => ({
    effect: (effect) => (effect.type === 'reportHeld' ? [{ type: 'grantClaim', tunnel: effect.tunnel }] : [effect]),
  })),
  'an unknown outcome is treated as a failure': root(() => ({
    event: (event) =>
      event.type === 'claimUnknown' ? [{ type: 'claimRefused', request: event.request, cause: 'held' }] : [event],
  })),
  'claims are released in memory only': root(() => ({
    effect: (effect, inject) => {
      if (effect.type !== 'releaseClaim') return [effect];
      inject({ type: 'claimReleased', request: effect.request });
      return [];
    },
  })),
  'membership updates are ignored': root(() => onlyFirst('membershipChanged')),
  'a new incarnation goes unnoticed': root(() => onlyFirst('registryConnected')),
  'a drain closes before it announces': root(() => ({
    effect: (effect) =>
      effect.type === 'announceDrain'
        ? [{ type: 'closeTunnel', tunnel: effect.tunnel, reason: 'drain-deadline', detail: 'stops' }]
        : [effect],
  })),
  'a challenge sends no PING': root(() => dropEffects('challengeTunnel')),

  // Root proxy bugs in the registry link.
  'a lost registry is not reported': link(() => dropEffects('reportLost')),

  // Registry bugs. Most have occurred in other systems built on etcd.
  'a release is not guarded by its token': rewrite('delete', 'claims', () => ({ compares: [] })),
  'claims are written without a lease': rewrite('put', 'claims', ({ success }) => ({
    success: success.map((step) => (step.type === 'put' ? { ...step, lease: 0n } : step)),
  })),
  'a claim overwrites an existing record': unguarded('put', 'claims', 'claims'),
  'a replaced instance leaves its claims behind': registry(() => ({
    effect: (effect, inject) => {
      if (effect.type !== 'request' || effect.request.type !== 'leaseRevoke') return [effect];
      const outcome = { status: 'failed', cause: 'lease-not-found', detail: 'planted' } as const;
      inject({ type: 'storeReplied', operation: effect.operation, outcome });
      return [];
    },
  })),
  'compaction of a watch goes unnoticed': registry(() => dropEvents('watchCompacted')),
  'leases are never kept alive': registry(() => dropEffects('keepAlive')),

  ...OVERLOAD_BUGS,
};

/** Runs seeds from 1 to `maxSeeds` with a planted bug, and stops at the first violation. */
export function detectPlantedBug(name: string, maxSeeds: number): { seed: number; violation: Violation | undefined } {
  for (let seed = 1; ; seed += 1) {
    const cores = PLANTED_BUGS[name] ?? {};
    const violation = name in OVERLOAD_BUGS ? checkOverload(seed, cores) : simulate({ seed, cores }).violation;
    if (violation !== undefined || seed >= maxSeeds) return { seed, violation };
  }
}
