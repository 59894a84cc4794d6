/** Handles the changes to the deployment itself: addresses, receivers, pinned certificates, HTTP/2 and the CA. */
import { TRUST_KEY, advanceRotation, encodeRecord, rollBackRotation } from '@xylem/pki';
import type { TrustRecord } from '@xylem/pki';
import { PINS_PREFIX, decodePin } from '../../access/apps/app-pins.ts';
import {
  RETIRED_ROOTS_PREFIX,
  decodeRetiredRoot,
  isCompromised,
  markCompromised,
  retireRoot,
} from '../../certificates/ca/retired-roots.ts';
import { ADDRESSES_KEY, addRetiredAddress } from '../../store/records/public-address-record.ts';
import { ANNOUNCED_PREFIX, RECEIVERS_PREFIX, decodeReceiver } from '../../store/records/receiver-record.ts';
import type { ReplayEvent } from './events.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type DeploymentEvent = ReplayEvent<'deployment'>;

/** @param trust The CA in the backup. */
export function replayDeployment(store: RestoredStore, events: readonly DeploymentEvent[], trust: TrustRecord): void {
  const restored = removeDistrustedRoot(store, events, trust);
  for (const event of events) {
    switch (event.kind) {
      case 'address.added':
      case 'address.removed':
        replayAddress(store, event, events);
        break;
      case 'receiver.added':
      case 'receiver.removed':
        replayReceiver(store, event, events);
        break;
      case 'app.pinned':
        replayPin(store, event, events);
        break;
      case 'http2.set':
        reportHttp2(store, event, events);
        break;
      case 'authority.distrusted':
        replayDistrust(store, event, restored);
        break;
      case 'authority.rotated': {
        const isReached = (event.values.generation ?? 0) <= restored.generation;
        if (isReached && (restored !== trust || store.includes(event))) break;
        store.undecided.push({
          text: `the CA rotation went from ${event.subject} at ${event.time}, and the backup has the old CA; restore a newer backup, or rotate again`,
          repeatWith: 'backup',
          command: xylem('ca', 'rotate'),
        });
      }
    }
  }
}

/**
 * Records the address as retired, so that `xylem doctor` knows that machines may still use it. The address is not
 * announced, because the audit log is not trusted to tell machines where to connect.
 */
function replayAddress(store: RestoredStore, event: DeploymentEvent, all: readonly DeploymentEvent[]): void {
  if (store.includes(event)) return;
  store.put(ADDRESSES_KEY, addRetiredAddress(store.get(ADDRESSES_KEY, String), event.subject));
  if (event !== all.findLast(({ subject }) => subject === event.subject)) return;
  const change = event.kind === 'address.added' ? 'added' : 'removed';
  store.lost.push({
    text: `the server address ${event.subject} was ${change}; check which addresses are announced now`,
    command: xylem('addresses', 'ls'),
  });
}

/**
 * Without its pin, an app's next certificate would be trusted. A pin of the backup is not replaced, because the log must
 * not choose what is trusted in its place.
 */
function replayPin(store: RestoredStore, event: DeploymentEvent, all: readonly DeploymentEvent[]): void {
  const { subject: host, values } = event;
  const { target, fingerprint } = values;
  const latest = all.findLast((each) => each.kind === event.kind && each.subject === host);
  if (event !== latest || store.includes(event)) return;
  const [key, pin] = [
    `${PINS_PREFIX}${host}/${target}`,
    JSON.stringify({ host, target, fingerprint, policyVersion: 0 }),
  ];
  const saved = store.get(key, decodePin);
  if (saved === undefined && decodePin(pin) !== undefined) store.put(key, pin);
  else if (saved === undefined || saved.fingerprint !== fingerprint)
    store.undecided.push({
      text: `the certificate of app ${host} was pinned after the backup, and root proxies may trust another; add "pin: ${fingerprint}" to the app in the policy`,
      command: xylem('policy', 'set', 'FILE'),
    });
}

function reportHttp2(store: RestoredStore, event: DeploymentEvent, all: readonly DeploymentEvent[]): void {
  const latest = all.findLast(({ kind, subject }) => kind === event.kind && subject === event.subject);
  if (event !== latest || store.includes(event)) return;
  const { state = 'STATE' } = event.values;
  const hosts = event.subject === '*' ? [] : [event.subject];
  store.lost.push({
    text: `HTTP/2 to browsers was set to ${state} for ${hosts[0] ?? 'the deployment'}`,
    command: xylem('apps', 'http2', state, ...hosts),
  });
}

/**
 * Deletes a receiver that was removed, so that it gets no more notifications. A receiver that was added is reported as
 * lost, because its URL is not logged.
 */
function replayReceiver(store: RestoredStore, event: DeploymentEvent, all: readonly DeploymentEvent[]): void {
  const name = event.subject;
  const saved = store.get(RECEIVERS_PREFIX + name, decodeReceiver);
  if (
    event.kind === 'receiver.removed' &&
    saved !== undefined &&
    (event.isAfterBackup || saved.createdAtMs <= event.atMs)
  ) {
    store.delete(RECEIVERS_PREFIX + name);
    store.delete(ANNOUNCED_PREFIX + name);
    store.withdrawn.add(`notification receiver ${name}: removed`);
  }
  const latest = all.findLast(({ kind, subject }) => kind.startsWith('receiver.') && subject === name);
  if (event.kind === 'receiver.added' && saved === undefined && event === latest)
    store.lost.push({ text: `notification receiver ${name} was added`, command: xylem('notifications', 'add', name) });
}

/**
 * If one of the two roots of a rotation was distrusted, ends the rotation and keeps only the other root. Returns the
 * resulting CA.
 */
function removeDistrustedRoot(
  store: RestoredStore,
  events: readonly DeploymentEvent[],
  trust: TrustRecord,
): TrustRecord {
  const [root, ...others] = trust.roots.filter(({ fingerprint }) =>
    events.some(({ kind, subject }) => kind === 'authority.distrusted' && subject === fingerprint),
  );
  if (root === undefined || others.length > 0 || trust.phase === 'steady') return trust;
  const isOld = root.state === (trust.phase === 'trusted' ? 'active' : 'previous');
  let ended = trust;
  while (ended.phase !== 'steady')
    ended = isOld ? advanceRotation(ended, undefined) : (rollBackRotation(ended) ?? ended);
  store.put(TRUST_KEY, encodeRecord(ended));
  const retired = markCompromised(retireRoot(ended, root, store.nowMs));
  store.put(`${RETIRED_ROOTS_PREFIX}${root.fingerprint}`, JSON.stringify(retired));
  store.withdrawn.add(`root CA ${root.fingerprint.slice(0, 16)}: declared compromised, which ended the rotation`);
  return ended;
}

/** Marks the root as compromised. If the backup still trusts it, the mark keeps a rotation from signing a hand-over. */
function replayDistrust(store: RestoredStore, { subject, time }: DeploymentEvent, trust: TrustRecord): void {
  const key = `${RETIRED_ROOTS_PREFIX}${subject}`;
  const trusted = trust.roots.find(({ fingerprint }) => fingerprint === subject);
  const root = store.get(key, decodeRetiredRoot) ?? (trusted && retireRoot(trust, trusted, store.nowMs));
  if (root === undefined) return;
  if (!isCompromised(root)) store.put(key, JSON.stringify(markCompromised(root)));
  const name = subject.slice(0, 16);
  if (trusted !== undefined) {
    store.undecided.push({
      text: `the backup trusts the root CA ${name}, whose key was declared compromised at ${time}; restore a newer backup, or remove that root`,
      repeatWith: 'backup',
      command: trusted.state === 'active' ? xylem('ca', 'rotate') : xylem('ca', 'distrust', name),
    });
  } else if (!isCompromised(root)) store.withdrawn.add(`root CA ${name}: declared compromised`);
}
