import type { AccessRequestView } from '@xylem/api';
import type { AuditLog } from '@xylem/audit';
import { isName } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { EVENT } from '@xylem/service';
import type { Telemetry } from '@xylem/service';
import type { access } from '@xylem/wire/access';
import type { admin } from '@xylem/wire/admin';
import type { AccessEventKind } from '../../access/requests/request-events.ts';
import { RequestOutbox } from '../../access/requests/request-outbox.ts';
import type { RegistrySettings } from '../../config.ts';
import { WEBHOOK_FORMATS } from '../../config/notification-settings.ts';
import type { WebhookFormat } from '../../config/notification-settings.ts';
import { Collection } from '../../store/collection.ts';
import type { RegistryStore } from '../../store/registry-store.ts';
import { planDeletion } from '../../store/transaction.ts';
import { findDeparture } from './departures.ts';
import type { DepartureDeps } from './departures.ts';
import type { Message } from './formats.ts';
import { TEST_MESSAGE, describeRequestEvent } from './messages.ts';
import { ANNOUNCED_PREFIX, RECEIVERS_PREFIX, decodeReceiver } from '../../store/records/receiver-record.ts';
import type { ReceiverRecord } from '../../store/records/receiver-record.ts';
import { Webhook, describeWebhookUrlRule, isWebhookUrl, readSecretFiles } from './webhook.ts';

interface ReceiversDeps extends DepartureDeps {
  readonly settings: RegistrySettings;
  readonly store: RegistryStore;
  readonly audit: AuditLog;
  readonly telemetry: Telemetry;
}

const CONFIGURED_RECEIVER = 'accessRequests.webhook';
const MAX_RECEIVERS = 16;
const MAX_SECRET_LENGTH = 2_048;
const FORMATS_BY_HOST: readonly (readonly [RegExp, WebhookFormat])[] = [
  [/^ntfy\./, 'ntfy'],
  [/(?:^|\.)discord(?:app)?\.com$/, 'discord'],
  [/^chat\.googleapis\.com$/, 'google-chat'],
  [/\.(?:logic\.azure|powerplatform|webhook\.office)\.com$/, 'teams'],
];

/**
 * The webhooks that receive notifications: those in the store, and the one in `accessRequests.webhook`, which receives
 * only access requests. Methods that make changes reject with a RegistryRequestError, a StoreDownError or an
 * AuditError.
 */
export class Receivers {
  readonly records: Collection<ReceiverRecord>;
  readonly outbox: RequestOutbox;
  readonly #deps: ReceiversDeps;
  readonly #webUrl: string | undefined;
  readonly #webhooks = new Map<string, { readonly createdAtMs: number; readonly webhook: Webhook }>();
  readonly #configured: Webhook | undefined;
  #configuredFailure: string | undefined;
  #lastAddition: Promise<unknown> = Promise.resolve();
  #isClosed = false;

  constructor(deps: ReceiversDeps) {
    const { accessRequests, notifications, root } = deps.settings;
    const files = accessRequests?.webhook;
    this.#deps = deps;
    this.records = new Collection(deps.store, RECEIVERS_PREFIX, decodeReceiver);
    this.#webUrl = notifications?.webUrl ?? files?.webUrl ?? (root && `https://${root}`);
    this.#configured =
      files &&
      new Webhook({ format: files.format ?? 'slack', webUrl: this.#webUrl, readSecrets: () => readSecretFiles(files) });
    this.outbox = new RequestOutbox({
      store: deps.store,
      listReceivers: () => [
        ...this.subscribedTo('requests').map(identifyReceiver),
        ...(files === undefined ? [] : [CONFIGURED_RECEIVER]),
      ],
      deliver: (id, kind, request) => this.#deliverRequestEvent(id, kind, request),
    });
  }

  /** Additions are serialized, so that concurrent calls cannot exceed `MAX_RECEIVERS`. */
  add(request: admin.AddReceiverRequest, actor: string): Promise<ReceiverRecord> {
    const addition = this.#lastAddition.then(() => this.#add(request, actor));
    this.#lastAddition = addition.catch(() => undefined);
    return addition;
  }

  async #add(request: admin.AddReceiverRequest, actor: string): Promise<ReceiverRecord> {
    const { name, url, secret, only } = request;
    const format = checkReceiver(request);
    if ((await this.records.list()).length >= MAX_RECEIVERS) {
      const remedy = 'remove one: xylem notifications rm';
      throw new RegistryRequestError('conflict', `the limit of ${MAX_RECEIVERS} receivers has been reached`, remedy);
    }
    const record = { name, url, secret, format, only, createdBy: actor, createdAtMs: Date.now(), failure: '' };
    return this.records.update(
      name,
      (known) => {
        if (known === undefined)
          return { result: record, record, entry: { kind: 'receiver.added', actor, subject: name } };
        throw new RegistryRequestError(
          'exists',
          `receiver ${name} already exists`,
          `choose another name, or run: xylem notifications rm ${name}`,
        );
      },
      this.#deps.audit,
    );
  }

  /** Returns false if there is no such receiver. */
  async remove(name: string, actor: string): Promise<boolean> {
    if (!isName(name)) return false;
    const entry = { kind: 'receiver.removed', actor, subject: name } as const;
    const isRemoved = await this.records.update(
      name,
      (known) => (known === undefined ? { result: false } : { result: true, record: null, entry }),
      this.#deps.audit,
    );
    await this.#deps.store.commit(planDeletion(ANNOUNCED_PREFIX + name));
    return isRemoved;
  }

  async test(name: string): Promise<admin.TestReceiverResponse> {
    const receiver = isName(name) ? (await this.records.find(name))?.record : undefined;
    if (receiver === undefined) return { found: false, failure: '' };
    const departure = this.findDeparture(receiver);
    if (departure !== undefined) return { found: true, failure: departure };
    const failure = await this.#openWebhook(receiver).sendNow(TEST_MESSAGE);
    await this.#saveOutcome(receiver, failure);
    return { found: true, failure: failure ?? '' };
  }

  async #deliverRequestEvent(id: string, kind: AccessEventKind, request: AccessRequestView): Promise<void> {
    const message = describeRequestEvent(kind, request);
    const receiver = this.subscribedTo('requests').find((each) => identifyReceiver(each) === id);
    if (receiver !== undefined) await this.send(receiver, message);
    if (id !== CONFIGURED_RECEIVER || this.#configured === undefined) return;
    const detail = await this.#configured.send(message);
    if (detail !== undefined)
      this.#deps.telemetry.log.warn(EVENT.accessWebhookFailed, { kind, request: request.id, detail });
    this.#configuredFailure = detail;
  }

  subscribedTo(topic: 'problems' | 'requests'): readonly ReceiverRecord[] {
    return this.records.mirrored.filter((each) => ['', topic].includes(each.only) && !this.findDeparture(each));
  }

  findDeparture(receiver: ReceiverRecord): string | undefined {
    return findDeparture(this.#deps, receiver);
  }

  /** Resolves with whether the message was delivered. It never rejects. */
  async send(receiver: ReceiverRecord, message: Message): Promise<boolean> {
    if (this.#isClosed) return false;
    const detail = await this.#openWebhook(receiver).send(message);
    if (detail !== undefined)
      this.#deps.telemetry.log.warn(EVENT.notificationFailed, { receiver: receiver.name, kind: message.event, detail });
    // Ignore store errors here, because a delivery failure has already been logged.
    await this.#saveOutcome(receiver, detail).catch(() => undefined);
    return detail === undefined;
  }

  /** Returns the receivers that get no messages, or whose latest message was not delivered. */
  listWarnings(): access.HealthProblem[] {
    const warn = (subject: string, failure: string | undefined, remedy: string): access.HealthProblem[] =>
      failure
        ? [{ component: 'notifications', subject, detail: `cannot notify ${subject}: ${failure}; ${remedy}` }]
        : [];
    return [
      ...this.records.mirrored.flatMap((receiver) => {
        const [{ name, failure }, departure] = [receiver, this.findDeparture(receiver)];
        return departure === undefined
          ? warn(name, failure, `fix or replace the receiver, and run: xylem notifications test ${name}`)
          : warn(name, departure, `run xylem notifications rm ${name}, and add it again if it is still wanted`);
      }),
      ...warn(CONFIGURED_RECEIVER, this.#configuredFailure, 'check its urlFile; the next delivery clears this warning'),
    ];
  }

  close(): void {
    this.#isClosed = true;
    this.outbox.close();
    this.#configured?.close();
    for (const { webhook } of this.#webhooks.values()) webhook.close();
  }

  #openWebhook({ name, createdAtMs, format }: ReceiverRecord): Webhook {
    const known = this.#webhooks.get(name);
    if (known?.createdAtMs === createdAtMs) return known.webhook;
    for (const other of this.#webhooks.keys()) if (this.records.peek(other) === undefined) this.#webhooks.delete(other);
    // Reread the receiver for each attempt, so that queued messages are not sent after another registry has removed the
    // receiver.
    const readSecrets = async (): Promise<ReceiverRecord> => {
      const { record } = await this.records.read(name).catch(() => ({ record: this.records.peek(name) }));
      if (record?.createdAtMs !== createdAtMs) throw new Error('the receiver was removed');
      const departure = this.findDeparture(record);
      if (departure !== undefined) throw new Error(departure);
      return record;
    };
    const webhook = new Webhook({ format, webUrl: this.#webUrl, readSecrets });
    this.#webhooks.set(name, { createdAtMs, webhook });
    return webhook;
  }

  async #saveOutcome({ name, createdAtMs }: ReceiverRecord, failure = ''): Promise<void> {
    const read = this.#isClosed ? undefined : await this.records.find(name);
    if (read?.record.createdAtMs === createdAtMs && read.record.failure !== failure)
      await this.records.replace(read, { ...read.record, failure });
  }
}

/** Includes the time of creation, so that a later receiver of the same name does not get the messages of this one. */
function identifyReceiver({ name, createdAtMs }: ReceiverRecord): string {
  return `${name} ${createdAtMs}`;
}

/**
 * Validates a new receiver, and returns its format. Errors never quote a value, because it could be the secret URL in
 * the wrong field.
 */
function checkReceiver({ name, url, secret, only, format, allowHttp }: admin.AddReceiverRequest): WebhookFormat {
  const invalid = (what: string, rule: string): Error =>
    new RegistryRequestError('invalid', `invalid ${what}`, `use ${rule}`);
  if (!isName(name)) throw invalid('receiver name', '1 to 63 lowercase letters, digits or hyphens, such as phone');
  if (/\s/.test(url) || !isWebhookUrl(url, allowHttp))
    throw invalid('webhook URL', describeWebhookUrlRule('--allow-http'));
  if (Math.max(url.length, secret.length) > MAX_SECRET_LENGTH)
    throw invalid(
      'length of the URL or secret',
      `at most ${MAX_SECRET_LENGTH} characters for the URL and for the secret`,
    );
  if (/[^ -~]/.test(secret)) throw invalid('secret', 'one line of ASCII text');
  if (!['', 'problems', 'requests'].includes(only)) throw invalid('value for "only"', 'problems or requests');
  const { hostname, pathname, username, password } = new URL(url);
  const wanted = format || (FORMATS_BY_HOST.find(([pattern]) => pattern.test(hostname))?.[1] ?? 'slack');
  const known = WEBHOOK_FORMATS.find((each) => each === wanted);
  if (known === undefined) throw invalid('format', `one of ${WEBHOOK_FORMATS.join(', ')}`);
  if (known === 'ntfy' && pathname === '/') throw invalid('ntfy URL', 'the URL of a topic, which ends in /TOPIC');
  if (known === 'ntfy' && secret !== '' && username + password !== '')
    throw invalid('ntfy credentials', 'either a password in the URL or an access token');
  return known;
}
