import assert from 'node:assert/strict';
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { duplexPair } from 'node:stream';
import type { Duplex } from 'node:stream';
import { after, afterEach, before, beforeEach, describe, test } from 'node:test';
import { buildSessionProof } from '@xylem/agent/testing/registry';
import {
  chargeMemory,
  Connection,
  memoryBudgetBytes,
  parseResumeResponse,
  SocketEndpoint,
  ResumableClientEndpoint,
  ResumeScheduler,
} from '@xylem/connection';
import type { ResumeRequest } from '@xylem/connection';
import { SYSTEM_CLOCK, SYSTEM_RANDOM } from '@xylem/platform';
import type { Lane } from '@xylem/connection';
import type { SignedDialFields } from '@xylem/pki/statements';
import { carry } from '@xylem/wire';
import { startTestAgent, startTestNode } from './testing/agent.ts';
import type { TestAgent, TestNode } from './testing/agent.ts';
import { makeIdentity, promptly, startScriptedRoot } from './testing/root.ts';
import type { ScriptedRoot, ScriptedTunnel, TestIdentity } from './testing/root.ts';

const { OutcomeCode } = carry;
const WEB = { leaf: 'berlin', node: 'web', port: 80 };
type ResumedDial = NonNullable<SignedDialFields['resumes']>;
const ALICE = { ...WEB, user: 'alice' };

describe('resuming connections', () => {
  let identity: TestIdentity;
  let root: ScriptedRoot;
  let node: TestNode;
  let agent: TestAgent;
  let tunnel: ScriptedTunnel;
  /** Resolves when a tunnel is established. */
  let ready: Promise<void>;

  before(async () => {
    identity = await makeIdentity('berlin', 'a1');
  });
  after(() => identity.remove());
  beforeEach(async () => {
    root = await startScriptedRoot(identity.authority);
    node = await startTestNode();
    const nodes = ['web', 'wiki'].map((name) => ({ name, ports: [{ port: 80, address: node.address }] }));
    agent = await startTestAgent({ identity, rootPort: root.port, nodes });
    await (ready = attached());
  });
  afterEach(async () => {
    await agent.agent.stop();
    await root.close();
    await node.close();
  });

  async function attached(): Promise<void> {
    tunnel = await root.attached();
    tunnel.accept();
    await promptly(agent.log.has({ event: 'claim.granted' }), 'the claim');
  }

  interface Carried {
    readonly user: Duplex;
    readonly atNode: Socket;
    /** The initial lane. */
    readonly lane: Lane;
    /** Identifies the connection when it is resumed. */
    readonly connection: Buffer;
  }

  /** Opens a connection that resumes automatically over whichever tunnel is current. */
  async function carried(): Promise<Carried> {
    const asked = buildSessionProof(root.registry.session(), ALICE);
    const connection = asked.signature?.nonce ?? Buffer.alloc(0);
    const { lane } = await tunnel.dial({ target: WEB }, asked);
    const [user, socket] = duplexPair();
    const ask = async (nonce: Buffer, { attempt, receivedBytes }: ResumeRequest) => {
      const resume = { connection: nonce, agent: 'a1', attempt, receivedBytes: BigInt(receivedBytes) };
      await ready;
      const next = await tunnel.ask(
        { target: WEB, resume },
        buildSessionProof(root.registry.session(), { ...ALICE, resumes: resume }),
      );
      return parseResumeResponse(next, await next.next(5_000));
    };
    const path = {
      connection,
      route: 'a1',
      group: 'web',
      resume: (from: ResumeRequest) => ask(connection, from),
      openStandby: () => assert.fail('a single connection needs no standby channel'),
    };
    const side = new ResumableClientEndpoint(lane, path, new ResumeScheduler(SYSTEM_CLOCK, SYSTEM_RANDOM));
    new Connection(new SocketEndpoint(socket), side);
    return { user, atNode: await node.accepted(), lane, connection };
  }

  async function worksBothWays({ user, atNode }: Carried): Promise<void> {
    user.write('ping');
    assert.equal(String((await promptly(once(atNode, 'data'), 'the question'))[0]), 'ping');
    atNode.write('pong');
    assert.equal(String((await promptly(once(user, 'data'), 'the answer'))[0]), 'pong');
  }

  test('resumes over another lane and another tunnel without losing bytes or the close', async () => {
    const one = await carried();
    await worksBothWays(one);
    one.lane.fail('tunnel-lost', 'by the test');
    await worksBothWays(one);
    tunnel.stream.cancel('crash');
    ready = attached();
    await worksBothWays(one);
    one.user.end();
    await promptly(once(one.atNode.resume(), 'end'), 'the end at the node');
    one.atNode.end();
    await promptly(once(one.user.resume(), 'end'), 'the end at the user');
  });

  test('without memory, refuses dials beyond the reserve with the cause, but resumes open connections', async () => {
    const one = await carried();
    chargeMemory(memoryBudgetBytes());
    try {
      for (let count = 0; count < 32; count += 1) await carried();
      const { code, detail } = await tunnel.dial({ target: WEB }, buildSessionProof(root.registry.session(), ALICE));
      assert.equal(code, OutcomeCode.OUTCOME_CODE_OVERLOADED);
      assert.match(detail, /^the agent has no memory .* give it more memory/);
      one.lane.fail('tunnel-lost', 'by the test');
      await worksBothWays(one);
    } finally {
      chargeMemory(-memoryBudgetBytes());
    }
    await worksBothWays(await carried());
  });

  const STRANGERS: Readonly<Record<string, (resumes: ResumedDial) => carry.UserRequest>> = {
    'another user': (resumes) =>
      buildSessionProof(root.registry.session({ user: 'eve' }), { ...ALICE, user: 'eve', resumes }),
    'the same user at another root proxy': (resumes) =>
      buildSessionProof(root.registry.session({ proxy: 'p2' }), { ...ALICE, resumes }, 'p2'),
    'a root proxy that has the signature for a dial': () => buildSessionProof(root.registry.session(), ALICE),
    'a root proxy that has the signature for another connection': () =>
      buildSessionProof(root.registry.session(), { ...ALICE, resumes: { connection: Buffer.alloc(16), attempt: 9 } }),
    'a root proxy that kept the signature for an earlier attempt': ({ connection }) =>
      buildSessionProof(root.registry.session(), { ...ALICE, resumes: { connection, attempt: 1 } }),
    nobody: () => ({ who: undefined, signature: undefined }),
  };

  test('A48: access to one node does not allow resuming a connection to another', async () => {
    const one = await carried();
    const target = { ...WEB, node: 'wiki' };
    const resume = { connection: one.connection, agent: 'a1', attempt: 9, receivedBytes: 0n };
    const asked = buildSessionProof(root.registry.session(), { ...target, user: 'alice', resumes: resume });
    const { code } = await tunnel.dial({ target, resume }, asked);
    assert.equal(code, OutcomeCode.OUTCOME_CODE_REFUSED);
    await worksBothWays(one);
  });

  for (const [who, ask] of Object.entries(STRANGERS)) {
    test(`A48: does not resume a connection for ${who}`, async () => {
      const one = await carried();
      const resume = { connection: one.connection, agent: 'a1', attempt: 9, receivedBytes: 0n };
      const { code } = await tunnel.dial({ target: WEB, resume }, ask(resume));
      assert.ok(code === OutcomeCode.OUTCOME_CODE_DENIED || code === OutcomeCode.OUTCOME_CODE_REFUSED, String(code));
      await worksBothWays(one);
    });
  }
});
