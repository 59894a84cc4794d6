import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { createProxiedFetch, describeFetchFailure, formatHostPort, readBody } from '@xylem/net';
import type { Command } from 'commander';
import * as z from 'zod';
import { withRegistry } from '@xylem/client/admin/admin-client';
import type { AdminFlags } from '@xylem/client/admin/admin-client';
import { kubernetesEnvironment } from '@xylem/client/profiles/config';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { adminFlags, withAdminOptions } from '@xylem/client/options/common';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { addToken, tokenRequest } from '../../shared/admin/add-token.ts';

const ROUND_MS = 5_000;
const ANSWER_MS = 10_000;
const MAX_ANSWER_BYTES = 16_777_216;
/** Tokens are replaced well before they expire, because a Secret update can take a minute to reach a pod. */
const TOKEN_TTL = '30m';
const TOKEN_REPLACED_MS = 15 * 60_000;

export interface TokenSecretOptions {
  /** Name of the Secret, which has one key per pod. */
  readonly secret: string;
  /** Label selector for the root proxy pods. */
  readonly selector: string;
}

interface Pod {
  readonly name: string;
  readonly isReady: boolean;
}

/** Returns the pods that need a new token and the Secret keys to remove. A ready pod has already joined. */
function planSecretUpdate(
  pods: readonly Pod[],
  held: readonly string[],
  givenAtMs: ReadonlyMap<string, number>,
  now: number,
): { readonly wanted: readonly Pod[]; readonly over: readonly string[] } {
  const waiting = pods.filter(({ isReady }) => !isReady);
  const isFresh = (name: string): boolean =>
    held.includes(name) && now - (givenAtMs.get(name) ?? -Infinity) < TOKEN_REPLACED_MS;
  return {
    wanted: waiting.filter(({ name }) => !isFresh(name)),
    over: held.filter((name) => !waiting.some((pod) => pod.name === name)),
  };
}

/** Reconciles the Secret periodically until the process exits. */
async function reconcileTokenSecret(
  flags: AdminFlags,
  options: TokenSecretOptions,
  note: (text: string) => void,
): Promise<never> {
  const kubernetes = openKubernetes();
  const givenAtMs = new Map<string, number>();
  let problem = '';
  for (;;) {
    try {
      await round(flags, options, kubernetes, givenAtMs, note);
      problem = '';
    } catch (error) {
      const text = describeFetchFailure(error);
      if (text !== problem) note(`failed to issue join tokens: ${text}\n`);
      problem = text;
    }
    await delay(ROUND_MS);
  }
}

async function round(
  flags: AdminFlags,
  { secret, selector }: TokenSecretOptions,
  kubernetes: Kubernetes,
  givenAtMs: Map<string, number>,
  note: (text: string) => void,
): Promise<void> {
  const pods = await kubernetes.pods(selector);
  const held = await kubernetes.secretKeys(secret);
  const { wanted, over } = planSecretUpdate(pods, held ?? [], givenAtMs, Date.now());
  if (wanted.length === 0 && over.length === 0) return;
  const data: Record<string, string | null> = Object.fromEntries(over.map((name) => [name, null]));
  if (wanted.length > 0) {
    await withRegistry(flags, async (registry) => {
      for (const { name } of wanted) {
        const { token } = await addToken(registry, tokenRequest({ role: 'proxy', name, ttl: TOKEN_TTL }));
        data[name] = Buffer.from(token).toString('base64');
      }
    });
  }
  await kubernetes.writeSecret(secret, data, held === undefined);
  for (const { name } of wanted) givenAtMs.set(name, Date.now());
  for (const name of over) givenAtMs.delete(name);
  if (wanted.length > 0) note(`issued join tokens for ${wanted.map(({ name }) => name).join(', ')}\n`);
}

interface Kubernetes {
  pods(selector: string): Promise<readonly Pod[]>;
  /** Resolves with undefined if the Secret does not exist. */
  secretKeys(name: string): Promise<readonly string[] | undefined>;
  /** Creates or patches the Secret. A null value removes its key. */
  writeSecret(name: string, data: Readonly<Record<string, string | null>>, isNew: boolean): Promise<void>;
}

const podList = z.object({
  items: z.array(
    z.object({
      metadata: z.object({ name: z.string() }),
      status: z.object({ conditions: z.array(z.object({ type: z.string(), status: z.string() })).default([]) }),
    }),
  ),
});
const secretObject = z.object({ data: z.record(z.string(), z.string()).default({}) });

/** Returns a Kubernetes API client that authenticates with this pod's service account. */
function openKubernetes(): Kubernetes {
  const environment = kubernetesEnvironment();
  if (environment === undefined) {
    throw new CommandError(STATUS.usage, 'this command must run in a Kubernetes pod; elsewhere, use xylem tokens add');
  }
  const { host, port, account } = environment;
  const read = (file: string): string => readFileSync(join(account, file), 'utf8').trim();
  const namespace = `https://${formatHostPort({ host, port: Number(port) })}/api/v1/namespaces/${read('namespace')}`;

  let client: { readonly ca: string; readonly send: typeof fetch } | undefined;
  const call = async (method: string, path: string, body?: unknown): Promise<{ status: number; text: string }> => {
    // Read the CA and the token for every request, because Kubernetes rotates them.
    const ca = read('ca.crt');
    if (client?.ca !== ca) client = { ca, send: createProxiedFetch({ ca, env: {} }) };
    const response = await client.send(namespace + path, {
      method,
      headers: {
        authorization: `Bearer ${read('token')}`,
        'content-type': method === 'PATCH' ? 'application/merge-patch+json' : 'application/json',
      },
      body: body === undefined ? null : JSON.stringify(body),
      redirect: 'manual',
      signal: AbortSignal.timeout(ANSWER_MS),
    });
    return { status: response.status, text: String(await readBody(response.body, MAX_ANSWER_BYTES)) };
  };
  const demand = async (method: string, path: string, body?: unknown): Promise<string> => {
    const { status, text } = await call(method, path, body);
    if (status >= 200 && status < 300) return text;
    throw new Error(`the Kubernetes API returned ${status} for ${method} ${path.split('?')[0]}`);
  };

  return {
    pods: async (selector) => {
      const text = await demand('GET', `/pods?labelSelector=${encodeURIComponent(selector)}`);
      return podList.parse(JSON.parse(text)).items.map(({ metadata: { name }, status }) => ({
        name,
        isReady: status.conditions.some((condition) => condition.type === 'Ready' && condition.status === 'True'),
      }));
    },
    secretKeys: async (name) => {
      const { status, text } = await call('GET', `/secrets/${name}`);
      if (status === 404) return undefined;
      if (status !== 200) throw new Error(`the Kubernetes API returned ${status} for GET /secrets/${name}`);
      return Object.keys(secretObject.parse(JSON.parse(text)).data);
    },
    writeSecret: async (name, data, isNew) => {
      if (isNew) await demand('POST', '/secrets', { metadata: { name }, type: 'Opaque', data });
      else await demand('PATCH', `/secrets/${name}`, { data });
    },
  };
}

export function addKubernetesTokensCommand(tokens: Command, terminal: Terminal): void {
  withAdminOptions(tokens.command('kubernetes'))
    .description('maintain a Kubernetes Secret with join tokens for new root proxies (runs in a pod)')
    .requiredOption('--secret <name>', 'name of the Secret, which gets one key per pod')
    .requiredOption('--selector <labels>', 'label selector for the root proxy pods')
    .action(async (options: TokenSecretOptions, self: Command) => {
      await reconcileTokenSecret(adminFlags(self), options, (text) => terminal.note(text));
    });
}
