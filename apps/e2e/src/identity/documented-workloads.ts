import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { DOMAIN, childEnvironment } from '@xylem/harness';
import { freeAddress } from '@xylem/testkit';
import { fetchUnverifiedRoot, formatCaPin } from '@xylem/api';
import { JoinedDeployment } from '@xylem/e2e-kit/joined-deployment';
import type { XylemResult } from '@xylem/e2e-kit/joined-deployment';

const PAGE = readFileSync(join(import.meta.dirname, '../../../../docs/operate/workloads.md'), 'utf8');

/** A deployment against which the examples in docs/operate/workloads.md run. */
export interface DocumentedWorkloads {
  readonly deployment: JoinedDeployment;
  readonly root: string;
  readonly pin: string;
  /** Returns the code block that contains `marker`, with this deployment's address and pin. */
  readonly example: (marker: string) => string;
  /** Runs a script in `deployment.directory` with an empty home directory, as a CI runner would. */
  readonly runJob: (script: string, env?: NodeJS.ProcessEnv) => Promise<XylemResult>;
  /** Runs a script as the administrator and returns its output. Rejects if it fails. */
  readonly administer: (script: string) => Promise<string>;
}

export async function startDocumentedWorkloads(certificateTtlMs: number): Promise<DocumentedWorkloads> {
  const [root, host] = [await freeAddress(), '127.0.0.1'];
  const deployment = await JoinedDeployment.create({ certificateTtlMs, registry: { keys: { root }, env: {} } });
  const { directory } = deployment;
  try {
    await deployment.startRegistry();
    await deployment.startProxy('p1', root);
  } catch (error) {
    await deployment.close();
    throw error;
  }
  const pin = formatCaPin(await fetchUnverifiedRoot([{ host, port: Number(root.split(':')[1]) }], DOMAIN));
  const bin = mkdtempSync(join(directory, 'bin-'));
  writeFileSync(join(bin, 'xylem'), `#!/bin/sh\nexec '${deployment.program.join("' '")}' "$@"\n`, { mode: 0o755 });
  const runJob: DocumentedWorkloads['runJob'] = async (script, extra = {}) => {
    const inherited = Object.entries(childEnvironment()).filter(([name]) => !/^(?:GITHUB|ACTIONS|XDG)_/.test(name));
    const base = Object.fromEntries(inherited);
    const env = { ...base, HOME: mkdtempSync(join(directory, 'home-')), PATH: `${bin}:${base['PATH']}`, ...extra };
    const child = spawn('bash', ['-eo', 'pipefail', '-c', script], {
      cwd: directory,
      env,
      stdio: ['ignore', 'pipe', 'pipe'],
    });
    const [out, err] = await Promise.all([text(child.stdout), text(child.stderr), once(child, 'close')]);
    return { status: child.exitCode, out, err };
  };
  return {
    deployment,
    root,
    pin,
    runJob,
    example(marker) {
      const block = [...PAGE.matchAll(/^```\w*\n([^]*?)^```$/gm)].find(([, code = '']) => code.includes(marker))?.[1];
      assert.ok(block !== undefined, `no example contains ${marker}`);
      return block
        .replaceAll('root.example.com:7200', root)
        .replaceAll('root.example.com', host)
        .replaceAll('sha256:...', pin);
    },
    async administer(script) {
      const admin = { XYLEM_ADMIN_DIR: deployment.adminDir, XYLEM_REGISTRY: deployment.registryAddress };
      const { status, out, err } = await runJob(script, admin);
      assert.equal(status, 0, err);
      return `${out}${err}`;
    },
  };
}
