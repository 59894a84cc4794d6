/** Generates what a deployment has accumulated after a year. */
import { appendFileSync, linkSync, renameSync, utimesSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { chainLine } from '@xylem/audit';
import { USER } from '@xylem/harness';
import { userKey } from '@xylem/pki';

export interface HistorySize {
  readonly auditMib: number;
  readonly recordings: number;
  readonly users: number;
  readonly rules: number;
  readonly apps: number;
}

export const MIB = 1_048_576;
export const DAY_MS = 86_400_000;
const YEAR_MS = 365 * DAY_MS;
const YEAR_AGO_MS = Date.now() - YEAR_MS;
const ROTATION_BYTES = 64 * MIB;
/** The approximate size of a connection's two audit lines. */
const CONNECTION_BYTES = 930;
const CONNECTIONS_PER_WRITE = 500;
const USERS_PER_TEAM = 10;

export function scaleHistory(size: number): HistorySize {
  return { auditMib: 204.8 * size, recordings: 5_000 * size, users: 200 * size, rules: 100 * size, apps: 50 * size };
}

/** All names have the same length, so that all recordings do too. */
export function userName(index: number): string {
  return `user${String(index).padStart(5, '0')}`;
}

export function buildUsers({ users }: HistorySize): readonly (readonly [key: string, value: object])[] {
  return Array.from({ length: users }, (_, index) => {
    const [name, groups] = [userName(index), ['staff', `team${Math.floor(index / USERS_PER_TEAM)}`]];
    return [userKey(name), { name, groups, disabled: false, changedBy: 'bench', changedAtMs: YEAR_AGO_MS }] as const;
  });
}

/** Returns a policy under which the rig's user has recorded SSH to `web.berlin`. */
export function buildPolicy({ users, rules, apps }: HistorySize): string {
  const lines = Array.from({ length: rules - 2 }, (_, index) => {
    const team = `group:team${index % (users / USERS_PER_TEAM)}`;
    const kinds = [
      `allow: [${team}], sites: [site${index}], nodes: ['web-*:22,443'], logins: [deploy]`,
      `allow: [${team}], labels: { env: staging, team: t${index} }, logins: [deploy]`,
      `allow: [${team}], apps: [app${index % apps}.example.com]`,
      `allow: [${userName(index)}], sites: [site${index}], nodes: ['db:5432'], mfa: 1h`,
      index % 10 === 4
        ? `deny: [${team}], sites: [site${index}], nodes: [vault]`
        : `allow: [${team}], labels: { env: prod, team: t${index} }, logins: [root], requestable: { approvers: [group:team0], maxDuration: 4h }`,
    ];
    return `  - { name: rule${index}, ${kinds[index % kinds.length]} }\n`;
  });
  const hosts = Array.from({ length: apps }, (_, index) => `  app${index}.example.com: app.site${index}:8080\n`);
  return `admins: [${USER}]
apps:
${hosts.join('')}rules:
  - { name: work, allow: [${USER}], sites: [berlin], nodes: ['web:22'], logins: [${userInfo().username}] }
  - { name: recorded, record: [everyone], sites: [berlin], nodes: [web], channels: [terminal, command, files] }
${lines.join('')}`;
}

/** The generated connections, which are spread evenly over the year. Users take turns. */
export class AuditHistory {
  readonly #users: number;
  readonly #connections: number;

  constructor({ auditMib, users }: HistorySize) {
    this.#users = users;
    this.#connections = Math.round((auditMib * MIB) / CONNECTION_BYTES);
  }

  /** Returns the number of events in a period. */
  countBetween(sinceMs: number, untilMs: number): number {
    let count = 0;
    for (let index = 0; index < this.#connections; index += 1)
      if (this.#timeOf(index) >= sinceMs && this.#timeOf(index) < untilMs) count += 2;
    return count;
  }

  countOfUser(user: number): number {
    return 2 * Math.ceil((this.#connections - user) / this.#users);
  }

  /** Writes the hash-chained log of the root proxy p1, rotated as it would be. Returns the mean size of an event. */
  write(path: string): number {
    let head = { sequence: 0, chain: '0'.repeat(64) };
    let [fileBytes, totalBytes] = [0, 0];
    for (let first = 0; first < this.#connections; first += CONNECTIONS_PER_WRITE) {
      const end = Math.min(this.#connections, first + CONNECTIONS_PER_WRITE);
      let text = '';
      for (let index = first; index < end; index += 1) {
        for (const json of this.#formatConnection(index)) {
          const line = chainLine(head, json);
          head = line.head;
          text += `${line.text}\n`;
        }
      }
      appendFileSync(path, text, { encoding: 'latin1', mode: 0o600 });
      totalBytes += text.length;
      fileBytes += text.length;
      if (fileBytes < ROTATION_BYTES) continue;
      const atMs = this.#timeOf(end - 1);
      utimesSync(path, new Date(atMs), new Date(atMs));
      renameSync(path, `${path}.${atMs}`);
      fileBytes = 0;
    }
    return totalBytes / head.sequence;
  }

  #timeOf(index: number): number {
    return YEAR_AGO_MS + Math.floor((index / this.#connections) * YEAR_MS);
  }

  #formatConnection(index: number): readonly string[] {
    const start = `{"time":"${new Date(this.#timeOf(index)).toISOString()}","service":"root-proxy","instance":"p1"`;
    const who = `"actor":"user/${userName(index % this.#users)}","subject":"web-1.site${index % 97}:443","outcome":"done"`;
    const id = index.toString(16).padStart(16, '0');
    const dial = `"connection":"${id}","session":"${id}","source":"192.0.2.${index % 251}:50000","rules":"rule${index % 97}","labels":"env=prod,team=t${index % 97}"`;
    return [
      `${start},"kind":"dial.allowed",${who},"details":{${dial},"agent":"a1","sealed":true}}`,
      `${start},"kind":"dial.closed",${who},"details":{${dial},"reason":"clean","upBytes":1840,"downBytes":${index},"durationMs":0}}`,
    ];
  }
}

/** Writes one of the year's recordings, and returns its ID. */
export function writeRecording(directory: string, index: number, { recordings, users }: HistorySize): string {
  const timestamp = Math.floor((YEAR_AGO_MS + (index / recordings) * YEAR_MS) / 1_000);
  const time = new Date(timestamp * 1_000).toISOString().replace(/[-:]|\..*/g, '');
  const id = `${time}-${index.toString(16).padStart(8, '0')}`;
  const xylem = { user: userName(index % users), login: 'deploy', address: 'web.berlin:22' };
  const output = JSON.stringify([1, 'o', 'request served\r\n'.repeat(100)]);
  const header = JSON.stringify({ version: 2, width: 80, height: 24, timestamp, xylem });
  writeFileSync(join(directory, `${id}.cast`), `${header}\n${output}\n`, { mode: 0o600 });
  return id;
}

/** Writes all recordings but the first. They have the same output, so they share its search index. */
export function copyRecordings(directory: string, firstId: string, size: HistorySize): void {
  for (let index = 1; index < size.recordings; index += 1)
    linkSync(indexPath(directory, firstId), indexPath(directory, writeRecording(directory, index, size)));
}

export function indexPath(directory: string, id: string): string {
  return join(directory, 'index', `${id}.index`);
}
