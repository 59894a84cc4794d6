/** The keys of each kind of resource in a file. Every scalar arrives as a string. */
import {
  GROUP_NAME_RULE,
  USER_NAME_RULE,
  foldCase,
  formatTarget,
  isName,
  normalizeGroupName,
  normalizeUserName,
  parseDuration,
  quote,
} from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { parseUntil } from '@xylem/policy';
import { LabelError, formatLabels, parseLabelKey, parseLabels } from '@xylem/policy/labels';
import * as z from 'zod';
import { readClientHost } from '../access/policy/host-names.ts';
import { canonicalPlace, parsePublishedTarget } from '../access/publications/publications.ts';
import { parseSources } from '../accounts/users/publication-sources.ts';
import { readSshKeys } from '../accounts/users/ssh-key.ts';
import { MAX_SSH_KEYS } from '../accounts/users/users.ts';
import { readKeySet } from '../accounts/workloads/workload-rules.ts';
import { sortUnique } from './resource.ts';
import type { Resource, UserResource } from './resource.ts';
import type { DeploymentDeclaration } from './scope.ts';

/** Assigns a group to users that the files declare. The group has no stored record of its own. */
export interface GroupDeclaration {
  readonly kind: 'Group';
  readonly name: string;
  readonly members: readonly string[];
}

export function explainError({ message, remedy }: RegistryRequestError): string {
  return remedy === '' ? message : `${message}; ${remedy}`;
}

function reject(message: string): never {
  throw new RegistryRequestError('invalid', message);
}

/** Turns a function that throws for invalid input into a zod transform that reports an issue. */
function checked<Input, Output>(read: (input: Input) => Output | Promise<Output>) {
  return (input: Input, context: z.RefinementCtx): Output | Promise<Output> => {
    const report = (error: unknown): never => {
      if (!(error instanceof RegistryRequestError || error instanceof LabelError)) throw error;
      context.addIssue(error instanceof LabelError ? error.message : explainError(error));
      return z.NEVER;
    };
    try {
      // A promise for each name in a list would cost more than reading the name.
      const output = read(input);
      return output instanceof Promise ? output.catch(report) : output;
    } catch (error) {
      return report(error);
    }
  };
}

const text = z.string('expected a single value');
/** A key without a value is an empty list or mapping. */
const list = <Item>(item: z.ZodType<Item>): z.ZodType<Item[]> =>
  z.preprocess((value) => value || [], z.array(item, 'expected a list, such as [a, b]')).default([]);
/** Yields entries, because `z.record` silently drops the key `__proto__`. */
const mapping = <Item>(item: z.ZodType<Item>): z.ZodType<[string, Item][]> =>
  z.preprocess(toEntries, z.array(z.tuple([z.string(), item]), 'expected lines of key: value')).default([]);

function toEntries(value: unknown): unknown {
  if (value === '') return [];
  return typeof value === 'object' && !Array.isArray(value) ? Object.entries(value ?? {}) : null;
}

function readLabel([key, value]: readonly [string, string]): string {
  if (value.includes(',')) reject(`invalid label value ${quote(value)}; a label has one value, without commas`);
  return `${parseLabelKey(key)}=${value}`;
}

const userName = text.transform(
  checked((name) => normalizeUserName(name) ?? reject(`invalid name ${quote(name)}; ${USER_NAME_RULE}`)),
);
const groupName = text.transform(
  checked((name) => normalizeGroupName(name) ?? reject(`invalid group ${quote(name)}; ${GROUP_NAME_RULE}`)),
);
const boolean = z.stringbool({ truthy: ['true', 'yes'], falsy: ['false', 'no'], error: 'expected true or false' });
const labels = mapping(text).transform(checked((pairs) => formatLabels(parseLabels(pairs.map(readLabel)))));

function readName(name: string): string {
  if (isName(foldCase(name))) return foldCase(name);
  return reject(`invalid name ${quote(name)}; use 1 to 63 letters, digits or hyphens, with no hyphen at either end`);
}

function readSeconds(duration: string): number {
  const seconds = Math.ceil((parseDuration(duration) ?? 0) / 1_000);
  return seconds > 0 ? seconds : reject(`invalid duration ${quote(duration)}; write one such as 30m or 12h`);
}

function readCount(count: string): number {
  return /^[0-9]+$/.test(count)
    ? Number(count)
    : reject(`invalid count ${quote(count)}; write a whole number, 0 or more`);
}

const shortName = text.transform(checked(readName));

function account(kind: UserResource['kind']): z.ZodType<UserResource> {
  return z
    .strictObject({
      name: userName,
      groups: list(groupName).transform(sortUnique),
      logins: list(text).transform((logins) => [...new Set(logins)]),
      email: text.exactOptional(),
      sshKeys: list(text).transform(checked(async (lines) => (await readSshKeys(lines, MAX_SSH_KEYS)).sort())),
      disabled: boolean.optional(),
    })
    .transform(({ disabled, ...user }) => ({ kind, ...user, disabled }));
}

const workloadRule = z
  .strictObject({
    name: shortName,
    issuer: text,
    audience: text.default(''),
    claims: mapping(z.preprocess((value) => (typeof value === 'string' ? [value] : value), list(text))),
    serviceAccount: userName.default(''),
    ttl: text.transform(checked(readSeconds)).default(0),
    site: shortName.default(''),
    labels,
    jwks: text.transform(checked(readKeySet)).default(''),
    ca: text.default(''),
  })
  .transform(
    checked(({ claims, serviceAccount, ttl, site, ...rule }): Resource => {
      if ((serviceAccount === '') === (site === '')) reject('write either serviceAccount or site');
      if (site !== '' && ttl !== 0) reject('ttl applies only to a service account; remove it');
      if (site === '' && rule.labels.length > 0) reject('labels apply only to a site; remove them');
      const required = claims.map(([claim, patterns]) => ({ claim, patterns }));
      return { kind: 'WorkloadRule', ...rule, claims: required, account: serviceAccount, ttlSeconds: ttl, leaf: site };
    }),
  );

const siteLabels = z.strictObject({ name: shortName, labels, nodes: mapping(labels) }).transform(
  checked((site): Resource => {
    const all = site.nodes.map(([node, own]) => ({ node: readName(node), labels: own }));
    if (new Set(all.map(({ node }) => node)).size < all.length) reject('a node is listed twice; merge the entries');
    const nodes = all.filter((each) => each.labels.length > 0).sort((a, b) => (a.node < b.node ? -1 : 1));
    return { kind: 'Labels', name: site.name, labels: site.labels, nodes };
  }),
);

function readEnd(written: string): number {
  if (written === 'never') return Infinity;
  const end = parseUntil(written);
  return end.ok ? end.value : reject(`${end.why}, or never`);
}

const publication = z
  .strictObject({
    name: text.max(100, 'expected a port, or a host name of at most 100 characters').transform(canonicalPlace),
    user: userName,
    passthrough: boolean.optional(),
    sources: z
      .union([text.transform((one) => [one]), z.array(text)], 'expected a list of networks, or any')
      .transform(checked(parseSources))
      .optional(),
    until: text.transform(checked(readEnd)).optional(),
    to: text.transform(checked((to) => formatTarget(parsePublishedTarget(to)))),
    keys: z
      .preprocess(
        (value) => (value === '' ? [] : value),
        z.array(shortName, 'expected a list of key names').transform(sortUnique).optional(),
      )
      .optional(),
  })
  .transform(({ until, ...fields }): Resource => ({
    kind: 'Publication',
    ...fields,
    ...(until && { untilMs: until }),
  }));

const openIdClient = z
  .strictObject({
    name: text.transform(checked(readClientHost)),
    redirectUris: list(text),
    noSecret: boolean.default(false),
  })
  .transform((fields): Resource => ({ kind: 'OpenIdClient', ...fields }));

const deployment = z
  .strictObject({
    name: text.min(1, 'expected an address, such as xylem.example.com:7200').max(300).optional(),
    pin: text.regex(/^sha256:[0-9a-f]{64}$/, 'expected the pin that xylem export writes').optional(),
    owner: text.max(100).optional(),
    complete: boolean.default(false),
    maxRemovals: text.transform(checked(readCount)).optional(),
  })
  .transform((fields): DeploymentDeclaration => ({ kind: 'Deployment', ...fields }));

/** Document schemas, keyed by kind. The schemas do not include the `kind` field. */
export const SCHEMAS: Readonly<Record<string, z.ZodType<Resource | GroupDeclaration | DeploymentDeclaration>>> = {
  Policy: z.strictObject({ text }).transform((fields): Resource => ({ kind: 'Policy', name: 'policy', ...fields })),
  User: account('User'),
  Group: z
    .strictObject({ name: groupName, members: list(userName) })
    .transform((fields): GroupDeclaration => ({ kind: 'Group', ...fields })),
  ServiceAccount: account('ServiceAccount'),
  WorkloadRule: workloadRule,
  Labels: siteLabels,
  Publication: publication,
  OpenIdClient: openIdClient,
  Deployment: deployment,
};
