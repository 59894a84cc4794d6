import { errorMessage } from '@xylem/base';
import { AdminService } from '@xylem/wire/admin';
import { checkAppKeys, checkApps } from './apps.ts';
import { checkAdministrators, checkApiKeys, checkTokens, checkUsers } from './credentials.ts';
import { checkDurability } from './durability.ts';
import { found } from './finding.ts';
import type { Finding } from './finding.ts';
import { checkRegistryHealth, checkRuntimes } from './health.ts';
import { checkMesh } from './mesh.ts';
import { checkApprovers, checkRules } from './policy.ts';
import { checkApprovals, checkAuthority, checkIdentities } from './registry.ts';
import type { Sources } from './sources.ts';
import { PROBLEMS } from './table.ts';
import type { CheckName, Problem, Surface } from './table.ts';
import { checkUpgrades } from './versions.ts';

type Result = readonly Finding[] | undefined;

/** The function for each check, in the order in which their findings are shown. */
const CHECKS: Readonly<Record<CheckName, (sources: Sources, surface: Surface) => Result | Promise<Result>>> = {
  administrators: ({ registry }, surface) => registry && checkAdministrators(registry, surface === 'production'),
  rules: ({ registry }) => registry && checkRules(registry),
  durability: ({ status, searchAudit }) => status && searchAudit && checkDurability(status, searchAudit),
  mesh: ({ status, clientAheadMs }) => status && checkMesh(status, clientAheadMs),
  health: async ({ status, registry }) => {
    const health = status?.control ?? (await registry?.(AdminService.getHealth, {}));
    const proxies = status?.proxies ?? [];
    return health && [...checkRegistryHealth(health), ...checkRuntimes(health, proxies)];
  },
  authority: checkAuthority,
  identities: ({ registry, isUnsupported }) => registry && checkIdentities(registry, isUnsupported),
  approvals: ({ registry }) => registry && checkApprovals(registry),
  upgrades: ({ status, describeAgents }) => status && describeAgents && checkUpgrades(status, describeAgents),
  'API keys': ({ registry }) => registry && checkApiKeys(registry),
  apps: ({ registry }) => registry && checkApps(registry),
  'app keys': ({ registry }) => registry && checkAppKeys(registry),
  tokens: ({ registry }) => registry && checkTokens(registry),
  users: ({ registry }) => registry && checkUsers(registry),
  approvers: ({ registry }) => registry && checkApprovers(registry),
};

/**
 * Runs the checks that are relevant to `surface`, such as `xylem doctor` or the Overview. Never rejects: a check that
 * throws is reported as the problem `unchecked`, with the check's name in `what`, so that it is not mistaken for a
 * pass.
 */
export async function runChecks(
  surface: Surface,
  sources: Sources,
  skipped: readonly CheckName[] = [],
): Promise<readonly Finding[]> {
  const isShown = ({ omittedFrom }: Problem): boolean => omittedFrom?.[surface] === undefined;
  const results = Object.entries(CHECKS).map(async ([name, check]): Promise<readonly Finding[]> => {
    const own = Object.values(PROBLEMS).filter((problem) => problem.check === name);
    if (!own.some(isShown) || skipped.some((each) => each === name)) return [];
    const showsPassed = surface === 'production' ? own.some((each) => each.failsProduction) : surface === 'doctor';
    try {
      const findings = (await check(sources, surface)) ?? [];
      return findings.filter(({ problem }) => (problem === undefined ? showsPassed : isShown(PROBLEMS[problem])));
    } catch (error) {
      const isOptional = !(surface === 'production' && showsPassed);
      return isOptional && sources.isUnsupported?.(error) === true ? [] : [couldNotCheck(name, error)];
    }
  });
  const findings = (await Promise.all(results)).flat();
  return surface === 'production' ? findings.map(judgeForProduction) : findings;
}

export function couldNotCheck(what: string, error: unknown): Finding {
  return { ...found('unchecked', { what, cause: `not checked: ${errorMessage(error)}`, remedy: '' }), error };
}

function judgeForProduction(finding: Finding): Finding {
  const { problem } = finding;
  return problem === undefined ? finding : { ...finding, state: PROBLEMS[problem].failsProduction ? 'fail' : 'warn' };
}
