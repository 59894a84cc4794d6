import { randomUUID } from 'node:crypto';
import { MEMBERSHIP_PREFIX, MEMBERSHIP_PREFIX_END, RegistryCore, RegistryRunner } from '@xylem/discovery';
import type { RegistryConfig } from '@xylem/discovery';
import { SYSTEM_CLOCK } from '@xylem/platform';
import type { RecordStore } from '@xylem/store';
import type { MembershipSigner } from './membership-signer.ts';
import type { ReplicaObserver } from './observer.ts';

/** Runs the registry protocol core, which manages membership and claims, against a real store. */
export function startReplica(
  config: Omit<RegistryConfig, 'boot'>,
  store: RecordStore,
  attestor: MembershipSigner,
  observer: ReplicaObserver,
): RegistryRunner {
  const client = store.connect({
    watched: { start: MEMBERSHIP_PREFIX, end: MEMBERSHIP_PREFIX_END },
    now: () => SYSTEM_CLOCK.now(),
    onNotification: (notification) => {
      if (notification.type === 'watchLost') observer.watchLost(notification.detail);
      runner.feed(notification);
    },
  });
  const core = new RegistryCore({ ...config, boot: randomUUID() }, SYSTEM_CLOCK.now());
  const runner = new RegistryRunner(core, SYSTEM_CLOCK, {
    store: client,
    request: (operation, timeoutMs, reply) => {
      const startedAt = SYSTEM_CLOCK.now();
      void client.run(operation, timeoutMs).then((outcome) => {
        observer.storeOperationEnded(operation.type, outcome.status, SYSTEM_CLOCK.now() - startedAt);
        reply(outcome);
      });
    },
    attest: (revision, members) => attestor.attest(revision, members),
    report: (report) => observer.report(report),
    ready: () => observer.becameReady(),
  });
  runner.start();
  return runner;
}
