import assert from 'node:assert/strict';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { GrpcChannel } from '@xylem/grpc';
import { pemToDer, fileTlsSource } from '@xylem/pki';
import { renewIdentity } from '@xylem/api';
import type { RecordStore } from '@xylem/store';
import { freeAddress } from '@xylem/testkit';
import { WAIT_MS } from '@xylem/testkit/deadlines';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import { DOMAIN, getEnrolmentAddresses, enrol, makeToken } from '../../testing/enrolment.ts';
import { startRegistryWithCa, embedded, createTempDir } from '../../testing/world.ts';
import type { TestRegistry } from '../../testing/world.ts';

const FORWARD = admin.RotationStep.ROTATION_STEP_FORWARD;
const BACK = admin.RotationStep.ROTATION_STEP_BACK;

/** A replica that can be stopped and restarted with the same directories and addresses. */
class Member {
  readonly #t: TestContext;
  readonly #id: string;
  readonly #store: RecordStore;
  readonly #change: NonNullable<Parameters<typeof startRegistryWithCa>[3]>;
  readonly dataDir: string;
  running: TestRegistry;

  private constructor(
    t: TestContext,
    id: string,
    store: RecordStore,
    change: NonNullable<Parameters<typeof startRegistryWithCa>[3]>,
    dataDir: string,
    running: TestRegistry,
  ) {
    this.#t = t;
    this.#id = id;
    this.#store = store;
    this.#change = change;
    this.dataDir = dataDir;
    this.running = running;
  }

  static async start(t: TestContext, id: string, store: RecordStore): Promise<Member> {
    const dataDir = await createTempDir(t);
    // An ephemeral port could be taken by an outgoing connection before the restart.
    const change = { dataDir, enrol: { listen: await freeAddress() } };
    const running = await startRegistryWithCa(t, id, store, change);
    return new Member(t, id, store, change, dataDir, running);
  }

  async restart(): Promise<void> {
    this.running = await startRegistryWithCa(this.#t, this.#id, this.#store, this.#change);
  }

  /** Calls AdminService on the replica with the current administrator credentials. */
  async call<T>(run: (channel: GrpcChannel) => Promise<T>): Promise<T> {
    const at = (name: string): string => join(this.dataDir, 'admin', `${name}.pem`);
    const tls = fileTlsSource({ ca: at('ca'), cert: at('cert'), key: at('key') });
    const address = `127.0.0.1:${this.running.port}`;
    const channel = new GrpcChannel({ address, tls, serverName: `registry.${DOMAIN}` });
    try {
      return await run(channel);
    } finally {
      channel.close();
      tls.close();
    }
  }

  step(direction: admin.RotationStep): Promise<string> {
    return this.call(async (channel) => {
      const update = { step: direction, force: false };
      return (await channel.unary(AdminService.rotateAuthority, update, WAIT_MS)).phase;
    });
  }

  state(): Promise<admin.GetAuthorityResponse> {
    return this.call((channel) => channel.unary(AdminService.getAuthority, {}, WAIT_MS));
  }
}

test('no identity loses access when each of three replicas is down for part of a rotation', async (t) => {
  const store = await embedded(t);
  const r1 = await Member.start(t, 'r1', store);
  const r2 = await Member.start(t, 'r2', store);
  const r3 = await Member.start(t, 'r3', store);
  const agent = await enrol(t, r1.running, await makeToken(r1.running));
  const first = agent.stored.material.ca;
  const renewAt = (member: Member): Promise<string> =>
    renewIdentity(agent.directory, getEnrolmentAddresses(member.running)).then(({ material }) => material.ca);
  /** Renews the agent's certificate at the replica until no identity is waiting for renewal. */
  const settled = (at: Member): Promise<true> =>
    eventually(
      'no identity is behind',
      async () => {
        await renewAt(at);
        return (await at.state()).behind.length === 0;
      },
      { retryErrors: true },
    );

  await r3.running.kill();
  assert.equal(await r1.step(FORWARD), 'trusted');
  await settled(r2);
  await r1.running.kill();
  assert.equal(await r2.step(FORWARD), 'signing');
  await r3.restart();
  assert.equal(await r3.step(BACK), 'trusted');
  await settled(r3);
  assert.equal(await r2.step(FORWARD), 'signing');
  await settled(r2);
  await r3.running.kill();
  assert.equal(await r2.step(FORWARD), 'steady');
  await r1.restart();
  await r3.restart();
  for (const member of [r1, r2, r3]) {
    await eventually('the old root is gone everywhere', async () => pemToDer(await renewAt(member)).length === 1, {
      retryErrors: true,
    });
    assert.notEqual(await renewAt(member), first);
    assert.equal((await member.state()).phase, 'steady');
  }
});
