/** Runs the deployment checks from `@xylem/status/problems`, using the CLI's credentials. */
import { join } from 'node:path';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags, Registry } from '@xylem/client/admin/admin-client';
import { isDrillDirectory } from '@xylem/client/admin/admin-route';
import { withRootProxy } from '@xylem/client/cluster/root-proxy-client';
import { isUnimplemented } from '@xylem/client/cluster/status-error';
import type { ClientConfig } from '@xylem/client/profiles/config';
import type { Finding } from '@xylem/client/terminal/finding';
import type { GrpcChannel } from '@xylem/grpc';
import { PROBLEMS, runChecks } from '@xylem/status/problems';
import type { Sources } from '@xylem/status/problems';
import { AccessService } from '@xylem/wire/access';
import type { access } from '@xylem/wire/access';
import { UpgradeService } from '@xylem/wire/upgrade';
import { aimAtDrill } from '../../shared/server-files/drill-remedies.ts';
import { diagnoseAddresses } from './addresses.ts';
import { resolveAccess } from '../../shared/admin/fleet-access.ts';
import { mayAudit, presentToCaller, toPrintable } from '../../shared/findings/cluster.ts';

export const SEARCH_TIMEOUT_MS = 20_000;
/** If an error prevents one of these checks from running, the command fails with that error's exit status. */
const ESSENTIAL_CHECKS: ReadonlySet<string> = new Set(['health', 'authority', 'identities', 'approvals']);

export async function diagnoseMesh(
  channel: GrpcChannel,
  config: ClientConfig,
  status: access.GetStatusResponse,
): Promise<readonly Finding[]> {
  const clientAheadMs = Date.now() - Number(status.clockMs);
  const sources = { status, clientAheadMs, ...(mayAudit(status) && rootProxySources(channel, config)) };
  return presentToCaller(await runChecks('doctor', sources), status);
}

/** Runs the registry's checks and passes each finding to `found`. Rejects with a CommandError. */
export function diagnoseRegistry(flags: AdminFlags, found: (finding: Finding) => void): Promise<void> {
  const { adminDir } = flags;
  const isDrill = adminDir !== undefined && isDrillDirectory(join(adminDir, '..'));
  return withRegistry(flags, async (registry) => {
    for (const result of await runChecks('doctor', registrySources(registry), adminDir ? [] : ['identities'])) {
      if (result.error instanceof Error && ESSENTIAL_CHECKS.has(result.what)) throw result.error;
      // A drill has a CA of its own, which none of the original's machines is meant to follow.
      if (isDrill && result.problem === 'ca-stranded') continue;
      found(toPrintable(isDrill ? { ...result, text: aimAtDrill(result.text, adminDir) } : result));
    }
    if (adminDir !== undefined) (await diagnoseAddresses(registry, adminDir)).forEach(found);
  });
}

/** Runs the `--production` checks, which require an administrator or an auditor. Rejects with a CommandError. */
export function diagnoseProduction(flags: AdminFlags): Promise<readonly Finding[]> {
  const { admin, root } = resolveAccess(flags);
  const required = Object.values(PROBLEMS).filter(({ failsProduction }) => failsProduction);
  return withRegistry(admin, async (registry) => {
    const results = await withRootProxy(root, async (channel) => {
      const status = await channel.unary(AccessService.getStatus, {}, root.timeoutMs);
      return runChecks('production', { status, ...rootProxySources(channel, root), ...registrySources(registry) });
    });
    for (const { what, error } of results)
      if (error instanceof Error && required.some(({ check }) => check === what)) throw error;
    return results.map(toPrintable);
  });
}

function registrySources({ channel, deadlineMs }: Registry): Sources {
  return { registry: (method, request) => channel.unary(method, request, deadlineMs), isUnsupported: isUnimplemented };
}

function rootProxySources(channel: GrpcChannel, { timeoutMs }: ClientConfig): Sources {
  return {
    describeAgents: (request) => channel.unary(UpgradeService.describeAgents, request, timeoutMs),
    searchAudit: (request) => channel.unary(AccessService.searchAudit, request, SEARCH_TIMEOUT_MS),
  };
}
