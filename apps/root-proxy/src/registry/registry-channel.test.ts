import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setImmediate as yieldToEventLoop } from 'node:timers/promises';
import { status as Status } from '@grpc/grpc-js';
import { StatusError } from '@xylem/grpc';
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
  return { channel, open, lose, call };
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

for (const [name, code, silentMs, expected] of [
  ['is repeated in the next session if it is lost', Status.UNAVAILABLE, 0, 'second'],
  ['is not repeated if it is refused', Status.PERMISSION_DENIED, 0, Status.PERMISSION_DENIED],
  ['is not repeated in a long outage', Status.UNAVAILABLE, 5_000, Status.UNAVAILABLE],
] as const) {
  test(`a repeatable call ${name}`, async (t) => {
    const { channel, open, lose } = connect(['r1:1']);
    open('first');
    t.mock.method(channel, 'silence', () => ({ silentMs }));
    t.mock.method(channel.session as never, 'unary', async () => {
      lose();
      setImmediate(() => open('second'));
      throw new StatusError(code, '');
    });
    assert.equal(
      await channel.repeatable(RegistryService.getSshGateway, {}, 20).catch((error) => error.code),
      expected,
    );
  });
}
