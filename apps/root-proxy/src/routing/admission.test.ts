import assert from 'node:assert/strict';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { publicationLoginId } from '@xylem/api';
import { MemoryCharge, RESUME_HEADROOM, memoryBudgetBytes } from '@xylem/connection';
import { descriptorLimit } from '@xylem/net';
import { DialAdmission } from './admission.ts';
import { DialQuotas } from './quotas.ts';

const PLENTY = { connections: 1_000, dialsPerSecond: 1_000, dialBurst: 2_000 };
const VISITOR = { login: publicationLoginId('shop') };

function createProxy(t: TestContext, { perLeaf = {}, perUser = {}, pending = 0, ...options } = {}) {
  const state = { open: 0, pending, evicted: 0, idle: [] };
  const memory = new MemoryCharge();
  t.after(() => memory.set(0));
  const evictIdle = (matches) => {
    const index = state.idle.findIndex(({ request }) => matches(request));
    if (index >= 0) state.idle.splice(index, 1)[0].close();
    return index >= 0;
  };
  const quotas = new DialQuotas({ perLeaf: { ...PLENTY, ...perLeaf }, perUser: { ...PLENTY, ...perUser } });
  const admission = new DialAdmission({
    quotas,
    maxOpen: 1_000,
    authorizer: {},
    sealed: { evictIdle },
    evictPooled: () => false,
    count: () => state,
    ...options,
  });
  const dial = ({ isAllowed = true, ...changes } = {}) => {
    const request = { leaf: 'berlin', user: 'alice', hops: 0, ...changes };
    const result = admission.admit(request, () => isAllowed);
    if (result.kind === 'refused') return result;
    state.open += 1;
    const close = () => {
      state.open -= 1;
      result.leave();
    };
    result.share.allowEviction(() => {
      state.evicted += 1;
      close();
    });
    return { ...result, request, close };
  };
  const fill = (count: number, changes = {}) =>
    Array.from({ length: count }, () => dial(changes)).filter(({ kind }) => kind === 'granted');
  return { state, dial, fill, useMemory: (share: number) => memory.set(Math.ceil(share * memoryBudgetBytes())) };
}

test("visitors that a full site refuses do not use up the site's dial rate", (t) => {
  const { dial, fill } = createProxy(t, { perLeaf: { connections: 5, dialsPerSecond: 1, dialBurst: 10 } });
  fill(100, VISITOR);
  assert.partialDeepStrictEqual(dial(), { kind: 'granted', waitMs: 0 });
});

test('neither a refused dial nor a closed connection keeps a slot of the reserve', (t) => {
  const { state, fill, useMemory } = createProxy(t, { perUser: { connections: 40 } });
  useMemory(1);
  state.open = 1_000;
  assert.equal(fill(40).length, 0);
  state.open = 0;
  for (const { close } of fill(40)) close();
  assert.equal(fill(40).length, 32);
});

test('each limit admits its number of dials, and some more that resume a connection', (t) => {
  for (const [options, memory, request, expected] of [
    [{ requiredAudit: { healthy: true } }, 0, {}, 200],
    [{ requiredAudit: { healthy: false } }, 0, { resume: {} }, 0],
    [{ authorizer: { problem: 'no policy' } }, 0, {}, 0],
    [{ maxOpen: 5, pending: 2 }, 0, {}, 3],
    [{ maxOpen: 5 }, 1, {}, 5],
    [{ maxOpen: 5 }, 1, { resume: {} }, 5 + RESUME_HEADROOM],
    [{ perUser: { connections: 5 } }, 0, { resume: {} }, 5 + RESUME_HEADROOM],
    [{}, 1, VISITOR, 0],
    [{ maxOpen: Infinity, pending: descriptorLimit() }, 0, {}, 0],
  ]) {
    const { fill, useMemory } = createProxy(t, options);
    useMemory(memory);
    assert.equal(fill(200, request).length, expected, JSON.stringify([options, memory, request]));
    useMemory(0);
  }
});

test('visitors are evicted only for an allowed dial that then fits', (t) => {
  for (const [options, request, expected] of [
    [{}, {}, ['granted', 0]],
    [{ maxOpen: 12 }, { leaf: 'paris' }, ['granted', 2]],
    [{ maxOpen: 12 }, { isAllowed: false }, ['refused', 0]],
    [{ maxOpen: 12, perUser: { connections: 1 } }, { user: 'u0' }, ['refused', 0]],
    [{ perLeaf: { connections: 6 } }, {}, ['granted', 2]],
    [{ perLeaf: { connections: 6 } }, { leaf: 'tokyo' }, ['refused', 0]],
  ]) {
    const { state, dial, fill } = createProxy(t, options);
    fill(6, { ...VISITOR, hops: 1 });
    for (let index = 0; index < 6; index += 1) dial({ leaf: 'tokyo', user: `u${index}` });
    assert.deepEqual([dial(request).kind, state.evicted], expected, JSON.stringify([options, request]));
  }
});

test('no visitor is evicted while the audit log cannot be written', (t) => {
  const requiredAudit = { healthy: true };
  const { state, dial, fill } = createProxy(t, { requiredAudit });
  fill(6, VISITOR);
  requiredAudit.healthy = false;
  assert.deepEqual([dial().kind, state.evicted], ['refused', 0]);
});

test('an idle sealed lane gives way if it counts against the limit that was reached', (t) => {
  for (const [options, memory, expected] of [
    [{}, 0, 'paris berlin tokyo'],
    [{}, 0.8, 'berlin tokyo'],
    [{ maxOpen: 3 }, 0, 'berlin tokyo'],
    [{ perLeaf: { connections: 1 } }, 0, 'paris tokyo'],
    [{ perUser: { connections: 1 } }, 0, 'paris berlin'],
  ]) {
    const { state, dial, useMemory } = createProxy(t, options);
    state.idle = [{ user: 'carol', leaf: 'paris' }, { user: 'bob' }, { leaf: 'tokyo' }].map(dial);
    useMemory(memory);
    assert.deepEqual([dial().kind, state.idle.map(({ request }) => request.leaf).join(' ')], ['granted', expected]);
    useMemory(0);
  }
});

test('idle connections to apps give way before a dial is refused for lack of memory', (t) => {
  let share = 1.15;
  const evictPooled = () => useMemory((share -= 0.1)) ?? true;
  const { dial, useMemory } = createProxy(t, { evictPooled });
  useMemory(share);
  assert.deepEqual([dial(VISITOR).kind, share.toFixed(2)], ['granted', '0.95']);
});
