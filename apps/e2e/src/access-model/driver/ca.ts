/** Rotates the CA: two steps, and then the third or the distrust of the old root. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { eventually } from '@xylem/testkit/eventually';
import { AdminService, admin } from '@xylem/wire/admin';
import type { State } from '../oracle/state.ts';
import { SITE_PROXY } from './deployment.ts';
import type { ModelDeployment } from './deployment.ts';
import { KEEPER } from './policy-text.ts';

/** Waits until the registry, and then each of the services, has a certificate with other roots than `before`. */
async function awaitRenewals(deployment: ModelDeployment, before: string, services: readonly string[]): Promise<void> {
  const { registry, directory } = deployment;
  await eventually('the registry to renew', () => registry.trust !== before, { retryErrors: true });
  for (const name of services) {
    const hasRenewed = (): boolean => readFileSync(join(directory, name, 'ca.pem'), 'utf8') === registry.trust;
    await eventually(`${name} to renew`, hasRenewed, { retryErrors: true });
  }
}

function listServices({ proxies, siteProxy }: ModelDeployment, { isTokyoRevoked }: State): readonly string[] {
  return [
    ...proxies.map(({ name }) => name),
    ...(siteProxy ? [SITE_PROXY] : []),
    'berlin',
    ...(isTokyoRevoked ? [] : ['tokyo']),
  ];
}

/** Forces a step, because users with older logins would hold it up. */
export async function rotateCa(deployment: ModelDeployment, _: object, state: State): Promise<void> {
  const { registry, people } = deployment;
  const before = registry.trust;
  await registry.call(AdminService.rotateAuthority, { step: admin.RotationStep.ROTATION_STEP_FORWARD, force: true });
  await awaitRenewals(deployment, before, listServices(deployment, state));
  await people.logIn(KEEPER, KEEPER, false);
  await deployment.trustSshAuthorities();
}

/** Does not wait for the services to renew, because connections must close without that. */
export async function distrustCa(deployment: ModelDeployment): Promise<void> {
  const { registry } = deployment;
  const before = registry.trust;
  const { roots } = await registry.call(AdminService.getAuthority, {});
  const { fingerprint = '' } = roots.find(({ state }) => state === 'previous') ?? {};
  await registry.call(AdminService.distrustAuthority, { fingerprint, force: true });
  await awaitRenewals(deployment, before, []);
}

/** Completes a rotation that a sequence has left unfinished. */
export async function finishRotation(deployment: ModelDeployment, state: State): Promise<void> {
  if (state.caPhase === 'trusted') await rotateCa(deployment, {}, state);
  if (state.caPhase !== 'steady') await distrustCa(deployment);
}
