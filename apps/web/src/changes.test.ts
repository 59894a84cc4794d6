import assert from 'node:assert/strict';
import { test } from 'node:test';
import { call } from './calls.ts';

const refuse = (status: number, body: object): Promise<Response> => Promise.resolve(Response.json(body, { status }));
const FAILURES = {
  'a lost connection': () => Promise.reject(new TypeError('failed to fetch')),
  'a silent registry': () => refuse(503, { error: 'no response', reason: 'unanswered' }),
  "a load balancer's timeout": () => Promise.resolve(new Response('<h1>Timeout</h1>', { status: 504 })),
  'a refusal': () => refuse(503, { error: 'there is no session with a registry' }),
};

for (const [name, failure, onLine, isUnknown] of [
  ['EditPolicy', 'a lost connection', true, true],
  ['EditPolicy', 'a silent registry', true, true],
  ['EditPolicy', "a load balancer's timeout", true, true],
  ['EditPolicy', 'a refusal', true, false],
  ['EditPolicy', 'a lost connection', false, true],
  ['GetPolicy', 'a silent registry', true, false],
] as const)
  test(`after ${failure}${onLine ? '' : ' while offline'}, the outcome of ${name} is ${isUnknown ? 'unknown' : 'known'}`, async (t) => {
    Object.defineProperty(globalThis, 'localStorage', { value: { getItem: () => null }, configurable: true });
    Object.defineProperty(navigator, 'onLine', { value: onLine, configurable: true });
    t.after(() => Reflect.deleteProperty(globalThis, 'localStorage'));
    const { mock } = t.mock.method(globalThis, 'fetch', FAILURES[failure]);
    const method = { path: `/S/${name}`, requestSerialize: () => new Uint8Array(), responseDeserialize: () => ({}) };
    const message = await call(method, {}).then(() => '', String);
    assert.deepEqual([/the outcome is unknown/.test(message), mock.callCount()], [isUnknown, 1]);
  });
