/** Writes the files that close or lock a site, and queries the state that the running agent enforces. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { SITE_REPORT_PATH, deriveSiteAuthorization } from '@xylem/agent/owner/report';
import type { SiteReport } from '@xylem/agent/owner/report';
import { findSwitchFile } from '@xylem/agent/owner/switch';
import type { Opening, SwitchSettings } from '@xylem/agent/owner/switch';
import { errorMessage } from '@xylem/base';
import { directFetch, formatHostPort, localHostFor, readHostPort } from '@xylem/net';
import { writeCertificateFile } from '@xylem/pki';
import { isMissingFile } from '@xylem/platform/read-text';
import { replaceFile } from '@xylem/platform';
import { agentConfigFile, assertConfigEditable } from '@xylem/client/host/installations';
import { editConfig } from '@xylem/client/host/service-directory';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { YamlText } from '@xylem/service/yaml-text';

export interface AgentLocation {
  readonly ops: { readonly listen: string };
  readonly identity: { readonly dir: string };
  readonly tls?: { readonly key: string | undefined } | undefined;
}

/** How long to wait for the agent to confirm a change. It normally notices one within a second. */
const CONFIRM_MS = 10_000;
const RETRY_MS = 100;

/** Replaces a file atomically with one that the agent's account can read. */
export function writeAgentFile(file: string, text: string): void {
  const mask = process.umask(0o022);
  try {
    writeCertificateFile(file, text);
  } finally {
    process.umask(mask);
  }
}

/**
 * Closes the site, except for the entries in `open`. Returns false if those could not be written, in which case the
 * whole site is closed.
 */
export function writeSwitch(settings: SwitchSettings, open: readonly Opening[]): boolean {
  const file = findSwitchFile(settings);
  try {
    writeAgentFile(file, open.length === 0 ? '' : `${JSON.stringify({ open })}\n`);
    return true;
  } catch {
    rmSync(`${file}.new`, { force: true });
    writeFileSync(`${file}.new`, '', { flag: 'wx' });
    replaceFile(`${file}.new`, file);
    return open.length === 0;
  }
}

/** Sets a top-level key of the agent's configuration, or removes it if the value is undefined. */
export function setAgentKey(directory: string, key: 'lock' | 'switchDir', value: unknown): void {
  assertConfigEditable(directory, key);
  editConfig(agentConfigFile(directory), (text) => {
    const yaml = new YamlText(text);
    return (value === undefined ? yaml.delete(key) : yaml.set([key], value)).text;
  });
}

export function locateSiteReport({ ops, tls, identity }: AgentLocation): { url: string; keyFile: string } {
  const { host, port } = readHostPort(ops.listen);
  const url = `http://${formatHostPort({ host: localHostFor(host), port })}${SITE_REPORT_PATH}`;
  return { url, keyFile: tls?.key ?? join(identity.dir, 'key.pem') };
}

/**
 * Resolves with the agent's report once `isApplied` accepts it, or with undefined if nothing listens at the agent's
 * address. Rejects with a CommandError if the agent gives no such report.
 */
export async function fetchSiteReport(
  agent: AgentLocation,
  isApplied: (report: SiteReport) => boolean = () => true,
): Promise<SiteReport | undefined> {
  const { url, keyFile } = locateSiteReport(agent);
  const signal = AbortSignal.timeout(CONFIRM_MS);
  let problem = 'it does not respond';
  for (; !signal.aborted; await delay(RETRY_MS)) {
    // Read the key for every attempt, because a certificate renewal replaces it.
    const headers = { authorization: isMissingFile(keyFile) ? '' : deriveSiteAuthorization(readInputFile(keyFile)) };
    try {
      const response = await directFetch(url, { headers, signal });
      const text = await response.text();
      const report = response.ok ? (JSON.parse(text) as SiteReport) : undefined;
      if (report !== undefined && isApplied(report)) return report;
      problem = report ? 'it uses other settings' : `${url} answers with status ${response.status}`;
      if (response.status !== 404) continue;
      problem += ', as older agents do';
      break;
    } catch (error) {
      if (isRefused(error)) return undefined;
      if (!signal.aborted) problem = errorMessage(error);
    }
  }
  const remedy = 'until the agent is restarted with this release, assume that the site is neither closed nor locked';
  throw new CommandError(
    STATUS.unavailable,
    `the running agent does not confirm the site's state: ${problem}; ${remedy}`,
  );
}

function isRefused(error: unknown): boolean {
  return error instanceof Error && (Reflect.get(error, 'code') === 'ECONNREFUSED' || isRefused(error.cause));
}
