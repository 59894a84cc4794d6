import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { TestContext } from 'node:test';
import { DOMAIN, childEnvironment, xylemCommand } from '@xylem/harness';
import { fetchUnverifiedRoot, formatCaPin } from '@xylem/api';
import type { JoinedDeployment } from './joined-deployment.ts';

/** A running `xylem login --oidc --no-browser`. */
export interface PendingCliLogin {
  /** The URL that the command asks the user to open. */
  readonly url: string;
  readonly identityDir: string;
  readonly isWaiting: () => boolean;
  readonly paste: (line: string) => void;
  readonly result: Promise<{ readonly status: number | null; readonly err: string }>;
}

interface CliLoginOptions {
  /** The `xylem` to run; default: this checkout's. */
  readonly command?: readonly string[];
  /** Runs the command in a pseudo-terminal, which it needs to accept a pasted address. */
  readonly inTerminal?: boolean;
  readonly extraFlags?: readonly string[];
}

/** Starts a single sign-on through `root` (host:port), and resolves once the command has printed its URL. */
export async function startCliLogin(
  context: TestContext,
  deployment: JoinedDeployment,
  root: string,
  { command = xylemCommand(), inTerminal = false, extraFlags = [] }: CliLoginOptions = {},
): Promise<PendingCliLogin> {
  const [host = '', port] = deployment.enrol.split(':');
  const pin = formatCaPin(await fetchUnverifiedRoot([{ host, port: Number(port) }], DOMAIN));
  const identityDir = mkdtempSync(join(deployment.directory, 'sso-'));
  const flags = ['--oidc', '--no-browser', '--root', root, '--pin', pin, '--identity-dir', identityDir];
  const env = { ...childEnvironment(), HOME: deployment.directory };
  const words = [...command, 'login', ...flags, ...extraFlags];
  const quoted = words.map((word) => `'${word.replaceAll("'", String.raw`'\''`)}'`).join(' ');
  const [program = '', ...args] = inTerminal ? ['script', '-qec', `exec ${quoted}`, '/dev/null'] : words;
  const child = spawn(program, args, { env });
  context.after(() => child.kill('SIGKILL'));
  let err = '';
  const printed = Promise.withResolvers<string>();
  (inTerminal ? child.stdout : child.stderr).setEncoding('utf8').on('data', (text: string) => {
    err += text;
    const [, url] = /^ +(http\S+)\r?\n/m.exec(err) ?? [];
    if (url !== undefined) printed.resolve(url);
  });
  const result = once(child, 'close').then(() => ({ status: child.exitCode, err }));
  const url = await Promise.race([printed.promise, result.then(() => undefined)]);
  assert.ok(url !== undefined, err);
  return {
    url,
    identityDir,
    isWaiting: () => child.exitCode === null,
    paste: (line) => void child.stdin.write(`${line}\n`),
    result,
  };
}

/** Starts a single sign-on as the web UI does. `finish` sends the provider's response, by default with the cookie. */
export async function startWebLogin(origin: string) {
  const started = await fetch(`${origin}/api/leave`, { method: 'POST', headers: { origin } });
  assert.equal(started.status, 200, await started.clone().text());
  const { address: url } = (await started.json()) as { readonly address: string };
  const [proxy] = new URL(url).searchParams.get('state')?.split('.') ?? [];
  const [ownCookie = ''] = started.headers.get('set-cookie')?.split(';') ?? [];
  const finish = async (returned: string, cookie = ownCookie) => {
    const request = { method: 'POST', headers: { origin, cookie }, body: JSON.stringify({ returned }) };
    const response = await fetch(`${origin}/at/${proxy}/api/sign-in`, request);
    return { status: response.status, text: await response.text() };
  };
  return { url, finish };
}
