/** Enough connections for a standby channel resume whichever of client, root proxy and agent is of an earlier release. */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { test } from 'node:test';
import { ConnectionCrowd, childEnvironment, xylemCommand } from '@xylem/harness';
import { EVENT } from '@xylem/service';
import { AGENT_RELEASES, SERVER_RELEASES } from '@xylem/e2e-kit/supported-releases';
import { shippedReleaseCommand, startHaproxy } from '@xylem/testkit';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import { WAIT_MS } from '@xylem/testkit/deadlines';

const CONNECTIONS = 40;

for (const old of ['client', 'root proxy', 'agent']) {
  for (const release of old === 'agent' ? AGENT_RELEASES : SERVER_RELEASES) {
    test(`${CONNECTIONS} connections resume if the ${old} is of ${release.name}`, async (t) => {
      const released = await shippedReleaseCommand(release);
      const programOf = (part: string) => (part === old ? released : xylemCommand());
      const [deployment, crowd] = [
        await JoinedDeployment.create({ certificateTtlMs: 3_600_000 }),
        await ConnectionCrowd.create(),
      ];
      t.after(() => crowd.close());
      t.after(() => deployment.close());
      await deployment.startRegistry();
      deployment.program = programOf('root proxy');
      const root = (await deployment.startProxy('p1')).addresses.public;
      const balancer = await startHaproxy({ mode: 'roundrobin', servers: [{ name: 'p1', address: root }] });
      t.after(() => balancer.dispose());
      deployment.program = programOf('agent');
      await deployment.joinAgent('berlin', 'a1', root);
      await deployment.startAgent('berlin', 'a1', root, {
        nodes: [{ name: 'db', port: 5_432, address: crowd.address }],
      });
      const { recorder } = deployment;
      await recorder.until('the claim', () => recorder.events(EVENT.claimRecorded, 'berlin/a1')[0], WAIT_MS);

      const [program, ...first] = programOf('client');
      const args = ['forward', 'db.berlin:5432', '--root', balancer.address, '--identity-dir', deployment.userDir];
      const forward = spawn(program, [...first, ...args], {
        env: childEnvironment(),
        stdio: ['ignore', 'pipe', 'inherit'],
      });
      t.after(() => forward.kill('SIGKILL'));
      const port = Number(/127\.0\.0\.1:(\d+)/.exec(String(await once(forward.stdout, 'data')))?.[1]);
      const members = await crowd.open(port, CONNECTIONS);
      await balancer.restart();
      const checks = members.map((member) => crowd.send(member, 'node').then(() => crowd.send(member, 'user')));
      assert.equal((await Promise.all(checks)).length, CONNECTIONS);
    });
  }
}
