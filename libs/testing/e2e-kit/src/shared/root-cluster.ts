import { ECHO_PORT, POLICY, Rig } from '@xylem/harness';
import type { ProxyInstance } from '@xylem/harness';
import { SharedFixture } from '../shared-fixture.ts';

interface RootCluster {
  readonly rig: Rig;
  readonly proxy: ProxyInstance;
}

/** The web app that leads to the node `echo` of the site `berlin`. */
export const ECHO_APP = 'echo.apps.example';

/** A registry and a root proxy. Each file starts the agents of a site of its own, and stops them again. */
export const SHARED_ROOT_CLUSTER: SharedFixture<RootCluster> = new SharedFixture(start, ({ rig }) => rig.close());

async function start(): Promise<RootCluster> {
  const rig = await Rig.create({
    policy: POLICY.replace('apps:\n', `apps:\n  ${ECHO_APP}: echo.berlin:${ECHO_PORT}\n`),
  });
  await rig.startRegistry();
  return { rig, proxy: await rig.startProxy('p1') };
}
