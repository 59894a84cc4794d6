import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { RegistryService } from '@xylem/wire/registry';
import { RegistryChannel } from './registry-channel.ts';

const DEPLOYMENTS = { 'one registry': ['r1:1'], 'several registries': ['r1:1', 'r2:1'] };

function connect(registries: readonly string[]) {
  const channel = new RegistryChannel({ link: { status: () => ({ state: 'connected' }) } } as never, registries);
  const lose = () => {
    Object.assign(channel.session ?? {}, { isOpen: false });
    channel.markUnreachable('');
  };
  const open = (name: string, responds = true) => {
    const session = { isOpen: true, responds: async () => responds, abort: lose, unary: async () => name };
    channel.session = session as never;
    channel.markReachable();
  };
  const call = (deadlineMs?: number) => channel.unary(RegistryService.getSshGateway, {}, deadlineMs);
  return { open, lose, call };
}

for (const [name, registries] of Object.entries(DEPLOYMENTS)) {
  test(`with ${name}, a call between two sessions waits for the second`, async () => {
    const { open, lose, call } = connect(registries);
    open('first');
    lose();
    const answer = call();
    await yieldToEventLoop();
    open('second');
    assert.equal(await answer, 'second');
  });

  test(`with ${name}, a call fails at its deadline if no session follows`, async () => {
    const { open, lose, call } = connect(registries);
    open('first');
    lose();
    await assert.rejects(call(20), { code: Status.UNAVAILABLE });
  });

  const expected = registries.length > 1 ? 'second' : 'first';
  test(`with ${name}, a call goes to the ${expected} session if the first is silent`, async () => {
    const { open, call } = connect(registries);
    open('first', false);
    const answer = call();
    await yieldToEventLoop();
    open('second');
    assert.equal(await answer, expected);
  });
}
