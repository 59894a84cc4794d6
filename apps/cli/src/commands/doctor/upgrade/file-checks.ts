/** Loads the configuration files on this machine as this release would, and finds what then changes. */
import { loadAgentConfig } from '@xylem/agent/config';
import { describeLowDisk } from '@xylem/audit';
import { errorMessage } from '@xylem/base';
import { findServiceInput } from '@xylem/client/host/container';
import type { Finding } from '@xylem/client/terminal/finding';
import { assertProtected, listDestinations } from '@xylem/registry/backup';
import { getRegistryDataDir, loadRegistryConfig } from '@xylem/registry/config';
import { readConfig } from '@xylem/root-proxy/config';
import type { ConfigResult } from '@xylem/service';

export async function checkRegistryFile(file: string): Promise<readonly Finding[]> {
  const outcome = loadRegistryConfig({ argv: ['--config', file], env: {} });
  const findings = describeOutcome(file, outcome);
  if (outcome.kind !== 'loaded') return findings;
  const { config } = outcome;
  try {
    if (config.backup?.enabled !== false)
      (await listDestinations(getRegistryDataDir(config), config.backup)).forEach(assertProtected);
  } catch (error) {
    findings.push({ state: 'fail', what: 'backup', text: errorMessage(error) });
  }
  return [...findings, ...checkDisk(config.audit.file)];
}

export function checkRootProxyFile(file: string): readonly Finding[] {
  const outcome = readConfig(findServiceInput('root-proxy', file));
  return [
    ...describeOutcome(file, outcome),
    ...(outcome.kind === 'loaded' ? checkDisk(outcome.config.audit.file) : []),
  ];
}

export function checkAgentFile(file: string): readonly Finding[] {
  return describeOutcome(file, loadAgentConfig(findServiceInput('leaf-agent', file)));
}

function describeOutcome(file: string, outcome: ConfigResult<unknown>): Finding[] {
  const what = 'configuration';
  if (outcome.kind === 'invalid')
    // A key that is missing from the file may be set by the service's flags or environment.
    return outcome.problems.map(({ key, source, detail }) =>
      source === ''
        ? { state: 'warn', what, text: `${file} is not fully checked: ${key} ${detail}` }
        : { state: 'fail', what, text: `the service does not start with ${key} (${source}): ${detail}` },
    );
  const warnings = outcome.kind === 'loaded' ? (outcome.warnings ?? []) : [];
  if (warnings.length === 0) return [{ state: 'ok', what, text: `this release accepts ${file}` }];
  return warnings.map((text) => ({ state: 'warn', what, text }));
}

function checkDisk(auditFile: string | undefined): readonly Finding[] {
  const text = auditFile === undefined ? undefined : describeLowDisk(auditFile, undefined, 0);
  return text === undefined ? [] : [{ state: 'fail', what: 'retention', text }];
}
