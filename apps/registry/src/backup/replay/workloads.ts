/** Replays what happened to workload rules, API keys and ID tokens. */
import { isDeepStrictEqual } from 'node:util';
import {
  API_KEYS_PREFIX,
  USED_ID_TOKENS_PREFIX,
  WORKLOAD_RULES_PREFIX,
  decodeApiKey,
  decodeWorkloadRule,
} from '../../store/records/workload-records.ts';
import type { ReplayEvent } from './events.ts';
import { xylem } from './restored-store.ts';
import type { RestoredStore } from './restored-store.ts';

type WorkloadEvent = ReplayEvent<'workloads'>;

export function replayWorkloads(store: RestoredStore, events: readonly WorkloadEvent[]): void {
  const rules = new Map<string, WorkloadEvent>();
  const addedKeys = new Map<string, string>();
  for (const event of events) {
    const id = event.values.key ?? '';
    switch (event.kind) {
      case 'workload-rule.put':
        rules.set(event.subject, event);
        break;
      case 'workload-rule.removed':
        rules.delete(event.subject);
        removeRule(store, event);
        break;
      case 'api-key.added':
        addedKeys.set(id, event.subject.slice('user/'.length));
        expireReplacedKey(store, event);
        break;
      case 'api-key.revoked':
        addedKeys.delete(id);
        if (id === '') store.cannotReplay(event, 'does not name a key');
        else if (store.delete(`${API_KEYS_PREFIX}${id}`)) store.withdrawn.add(`API key ${id}: revoked`);
        break;
      case 'identity.joined':
      case 'identity.renewed':
      case 'user.login':
        spendIdToken(store, event);
    }
  }
  for (const event of rules.values()) compareRule(store, event);
  for (const [id, account] of addedKeys)
    if (store.get(`${API_KEYS_PREFIX}${id}`, String) === undefined)
      store.lost.push({ text: `API key ${id} was added`, command: xylem('api-keys', 'add', account) });
}

function removeRule(store: RestoredStore, event: WorkloadEvent): void {
  const key = `${WORKLOAD_RULES_PREFIX}${event.subject}`;
  if (store.includes(event, store.get(key, decodeWorkloadRule)?.createdAtMs ?? 0)) return;
  if (store.delete(key)) store.withdrawn.add(`workload rule ${event.subject}: removed`);
}

/** Removes a rule that differs from its last version in the log, because the logged version may be stricter. */
function compareRule(store: RestoredStore, event: WorkloadEvent): void {
  const name = event.subject;
  const key = `${WORKLOAD_RULES_PREFIX}${name}`;
  const rule = store.get(key, decodeWorkloadRule);
  const command = xylem('workload-rules', 'add', name, '--replace', '...');
  if (rule === undefined) return void store.lost.push({ text: `workload rule ${name} was added`, command });
  const { createdAtMs: _createdAtMs, ...saved } = rule;
  // An event without a `change` omits the rule's keys, CA and lifetime, so after the backup it counts as a change.
  if (event.change === undefined ? store.includes(event) : isDeepStrictEqual(event.change, saved)) return;
  store.delete(key);
  store.withdrawn.add(`workload rule ${name}: removed, because it was changed`);
  store.lost.push({ text: `workload rule ${name} was changed`, command });
}

function expireReplacedKey(store: RestoredStore, event: WorkloadEvent): void {
  const key = `${API_KEYS_PREFIX}${event.values.replaces}`;
  const record = store.get(key, decodeApiKey);
  const expiresAtMs = event.values.replacedExpiresAtMs ?? event.atMs;
  if (record === undefined || record.expiresAtMs <= expiresAtMs) return;
  store.put(key, JSON.stringify({ ...record, expiresAtMs }));
  store.withdrawn.add(`API key ${record.id}: was rotated, and is valid until ${new Date(expiresAtMs).toISOString()}`);
}

/** Binds an unexpired ID token to the key that last presented it, as the registry did. */
function spendIdToken(store: RestoredStore, event: WorkloadEvent): void {
  const [hash, ttlMs] = [event.values.idToken, (event.values.idTokenUntilMs ?? 0) - store.nowMs];
  if (hash === undefined || ttlMs <= 0) return;
  store.put(`${USED_ID_TOKENS_PREFIX}${hash}`, event.values.keyFingerprint ?? 'unknown', ttlMs);
}
