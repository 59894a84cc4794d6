import { createHmac } from 'node:crypto';
import { unescape } from 'node:querystring';
import { setTimeout as sleep } from 'node:timers/promises';
import { errorCode, errorMessage } from '@xylem/base';
import { ConnectError, isUntrustedCaFailure, proxiedFetch } from '@xylem/net';
import { readSecret } from '@xylem/pki';
import { VERSION } from '@xylem/service/version';
import type { AccessWebhookSettings, WebhookFormat } from '../../config/notification-settings.ts';
import { encodeMessage } from './formats.ts';
import type { Message, Payload } from './formats.ts';

interface Secrets {
  readonly url: string;
  /** The signing key or, for ntfy, an access token. */
  readonly secret?: string | undefined;
}

export interface WebhookOptions {
  readonly format: WebhookFormat;
  readonly webUrl: string | undefined;
  /** Called for each attempt. */
  readonly readSecrets: () => Promise<Secrets>;
  /** Timeout for each delivery attempt. Defaults to 5 s. */
  readonly timeoutMs?: number;
  /** Minimum delay before each retry. Defaults to 1 s and 5 s. */
  readonly retryDelaysMs?: readonly number[];
}

interface AttemptFailure {
  readonly detail: string;
  readonly isFinal: boolean;
  readonly retryAfterMs?: number;
}

const MAX_QUEUED = 100;
const MAX_RETRY_AFTER_MS = 60_000;
const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/;

/** @param option The name of the setting that allows plain HTTP. */
export function describeWebhookUrlRule(option: string): string {
  return `an https:// URL; http:// is not encrypted, so it needs ${option} unless the host is localhost`;
}

export function isWebhookUrl(text: string, allowHttp = false): boolean {
  const url = URL.parse(text);
  return url?.protocol === 'https:' || (url?.protocol === 'http:' && (allowHttp || LOOPBACK.test(url.hostname)));
}

/** Removes the user name and password from a URL, because `fetch` refuses them, and returns them as a header. */
function takeCredentials(url: URL): Record<string, string> {
  if (url.username + url.password === '') return {};
  const credentials = unescape(`${url.username}:${url.password}`);
  [url.username, url.password] = ['', ''];
  return { authorization: `Basic ${Buffer.from(credentials).toString('base64')}` };
}

/**
 * Posts messages to one webhook. If a delivery fails, the method resolves with the cause, which never contains the URL.
 */
export class Webhook {
  readonly #options: WebhookOptions;
  readonly #closed = new AbortController();
  #lastDelivery: Promise<unknown> = Promise.resolve();
  #queued = 0;

  constructor(options: WebhookOptions) {
    this.#options = options;
  }

  /** Queues a message, and delivers it with retries. */
  async send(message: Message): Promise<string | undefined> {
    if (this.#queued >= MAX_QUEUED) return `the queue is full (${MAX_QUEUED} events)`;
    const { retryDelaysMs = [1_000, 5_000] } = this.#options;
    this.#queued += 1;
    const delivery = this.#lastDelivery.then(() => this.sendNow(message, retryDelaysMs));
    this.#lastDelivery = delivery.finally(() => (this.#queued -= 1));
    return delivery;
  }

  /** Delivers a message ahead of the queue, by default in one attempt. */
  async sendNow(message: Message, retryDelaysMs: readonly number[] = []): Promise<string | undefined> {
    const payload = encodeMessage(this.#options.format, message, this.#options.webUrl);
    let failure = await this.#attempt(payload);
    for (const delayMs of retryDelaysMs) {
      if (failure === undefined || failure.isFinal) break;
      const waitMs = Math.max(delayMs, failure.retryAfterMs ?? 0);
      await sleep(waitMs, undefined, { signal: this.#closed.signal }).catch(() => undefined);
      failure = await this.#attempt(payload);
    }
    return failure?.detail;
  }

  close(): void {
    this.#closed.abort();
  }

  async #attempt({ body, ...payload }: Payload): Promise<AttemptFailure | undefined> {
    const { timeoutMs = 5_000, format, webUrl = '', readSecrets } = this.#options;
    if (this.#closed.signal.aborted) return { detail: 'the registry is stopping', isFinal: true };
    const secrets = await readSecrets().catch(errorMessage);
    if (typeof secrets === 'string') return { detail: secrets, isFinal: false };
    const url = new URL(secrets.url);
    const headers = { ...payload.headers, ...takeCredentials(url) };
    if (secrets.secret && format === 'ntfy') headers['authorization'] = `Bearer ${secrets.secret}`;
    else if (secrets.secret) headers['xylem-signature'] = sign(body, secrets.secret);
    if (format === 'discord') {
      // Discord may block other user agents, and without `wait` it reports success for a message that it did not save.
      headers['user-agent'] = `DiscordBot (${URL.parse(webUrl)?.origin ?? 'xylem'}, ${VERSION})`;
      url.searchParams.set('wait', 'true');
    }
    const deadline = AbortSignal.timeout(timeoutMs);
    const signal = AbortSignal.any([deadline, this.#closed.signal]);
    try {
      const response = await proxiedFetch(url, { method: 'POST', headers, body, signal, redirect: 'manual' });
      await response.body?.cancel();
      const { ok, status } = response;
      if (ok) return undefined;
      return {
        detail: `the webhook answered HTTP ${status}`,
        isFinal: status < 500 && ![408, 429].includes(status),
        // Slack and Discord send the number of seconds until their rate limit resets.
        retryAfterMs: Math.min(Number(response.headers.get('retry-after')) * 1_000 || 0, MAX_RETRY_AFTER_MS),
      };
    } catch (error) {
      if (deadline.aborted) return { detail: `the webhook did not answer within ${timeoutMs} ms`, isFinal: false };
      if (isUntrustedCaFailure(error)) {
        const remedy = "add its CA to the system's trust store or NODE_EXTRA_CA_CERTS";
        return { detail: `the webhook's certificate is not signed by a trusted CA; ${remedy}`, isFinal: false };
      }
      // Report only the error code, because the error message may contain the secret URL.
      const cause = error instanceof Error ? error.cause : undefined;
      const code = cause instanceof ConnectError ? cause.reason : errorCode(cause);
      return { detail: `cannot connect to the webhook${code === undefined ? '' : ` (${code})`}`, isFinal: false };
    }
  }
}

/** Reads the files of `accessRequests.webhook`. Rejects with an error that names the configuration key. */
export async function readSecretFiles({ urlFile, secretFile, allowHttp }: AccessWebhookSettings): Promise<Secrets> {
  const read = async (key: 'urlFile' | 'secretFile', file: string, what: string): Promise<string> => {
    try {
      return (await readSecret(file, what)).reveal();
    } catch (error) {
      throw new Error(`accessRequests.webhook.${key}: ${errorMessage(error)}`, { cause: error });
    }
  };
  const url = await read('urlFile', urlFile, 'webhook URL');
  if (!isWebhookUrl(url, allowHttp))
    throw new Error(`accessRequests.webhook.urlFile: the file must contain ${describeWebhookUrlRule('allowHttp')}`);
  return { url, secret: secretFile && (await read('secretFile', secretFile, 'webhook signing key')) };
}

function sign(body: string, key: string): string {
  const time = Math.floor(Date.now() / 1_000);
  return `t=${time},v1=${createHmac('sha256', key).update(`${time}.${body}`).digest('hex')}`;
}
