/** Changes one app in the text of the policy, and leaves the other lines as they are. */
import { hash } from 'node:crypto';
import { isRecord, suggest } from '@xylem/base';
import { RegistryRequestError } from '@xylem/operations/errors';
import { APP_KEYS, appSchema, formatSubject } from '@xylem/policy';
import type { Policy } from '@xylem/policy';
import type { YamlText } from '@xylem/service/yaml-text';
import type { admin } from '@xylem/wire/admin';
import type * as z from 'zod';
import { findRule, normalizeSubject, setList } from '../policy/rule-edits.ts';
import { findAppKey } from '../policy/app-key.ts';
import { editRoutes, isRouteOption } from './route-edits.ts';
import { describeOffering } from './upstream-problem.ts';

/** Throws a RegistryRequestError if the request is invalid. */
export function putApp(
  policy: YamlText,
  { host, upstream, options, allow, openTo, disallow }: admin.PutAppRequest,
): YamlText {
  const key = findAppKey(policy, host) ?? host;
  const path = ['apps', key];
  const unknown = options.find((option) => !APP_KEYS.includes(option.name) && !isRouteOption(option));
  if (unknown !== undefined)
    throw new RegistryRequestError(
      'invalid',
      `an app has no option ${JSON.stringify(unknown.name)}; use one of ${APP_KEYS.join(', ')}`,
    );
  const before = policy.get(path) ?? upstream;
  const entry = new Map(Object.entries(typeof before === 'string' ? { upstream: before } : before));
  const { routes = [], others = [] } = Object.groupBy(options, (option) =>
    isRouteOption(option) ? 'routes' : 'others',
  );
  const changed = new Map<string, unknown>(
    others.map(({ name, values }) => [name, values.length > 1 ? values : values[0]]),
  );
  for (const { values } of routes) assertNotAddress(host, values[0] ?? '');
  if (routes.length > 0)
    changed.set('routes', editRoutes(host, (changed.has('routes') ? changed : entry).get('routes'), routes));
  if (upstream !== '') changed.set('upstream', upstream);
  const wanted = Object.fromEntries<unknown>(
    [...new Map<string, unknown>([...entry, ...changed])].filter(([, value]) => value !== undefined),
  );
  assertNotAddress(host, upstream);
  const { data: app, error } = appSchema.safeParse(wanted);
  if (app === undefined)
    throw new RegistryRequestError('invalid', error.issues.map((issue) => describeIssue(issue, wanted)).join('; '));
  // A string would be written in quotes.
  for (const name of ['exclusive', 'plainIdentityHeaders', 'webdav']) if (wanted[name] === 'true') wanted[name] = true;
  const value = typeof before === 'string' && Object.keys(wanted).length === 1 ? wanted['upstream'] : wanted;
  let edited =
    Object.keys(policy.get(['apps']) ?? {}).length === 0
      ? policy.set(['apps'], { [key]: value })
      : policy.merge(path, value);
  for (const name of changed.keys()) if (!(name in wanted)) edited = edited.delete(name, path);
  for (const route of Object.keys(edited.get([...path, 'routes']) ?? {}))
    if (app.options?.routes?.some((each) => each.path === route) !== true)
      edited = edited.delete(route, [...path, 'routes']);

  const [portRule, appRule] = nameRules(host);
  const [withPort, withApp] = [listSubjects(edited, portRule), listSubjects(edited, appRule)];
  const absent = disallow.find(
    (subject) => ![...withPort, ...withApp].map(normalizeSubject).includes(normalizeSubject(subject)),
  );
  if (absent !== undefined)
    throw new RegistryRequestError(
      'invalid',
      `the app's own rule does not list ${JSON.stringify(absent)}`,
      suggest(
        'edit-policy',
        'FILE',
        'to change another rule,',
        'to change another rule, edit the output of xylem policy get, and run: xylem policy set FILE',
      ),
    );
  const isKept = (subject: unknown): boolean => !disallow.map(normalizeSubject).includes(normalizeSubject(subject));
  const target = { sites: [app.leaf], nodes: [`${app.node}:${app.port}`] };
  if (upstream !== '' && withPort.length > 0) edited = edited.merge(['rules', findRule(edited, portRule)], target);
  edited = putRule(edited, portRule, [...withPort, ...allow].filter(isKept), target);
  return putRule(edited, appRule, [...withApp.filter(isKept), ...openTo], { apps: [host] });
}

/** Explains the step that is missing if the upstream is an address such as `localhost:3000`, which names no site. */
function assertNotAddress(host: string, upstream: string): void {
  const [, scheme = '', address, port] =
    /^(https?:\/\/)?((?:[\w-]+|\d+(?:\.\d+){3}|\[[\da-f:]+\]):(\d+))\/?$/i.exec(upstream) ?? [];
  if (address === undefined) return;
  const node = host.replace('*.', '').replace(/\..*/, '');
  throw new RegistryRequestError(
    'invalid',
    `upstream: ${address} names no node and site; ${describeOffering(node, address, Number(port))}; then use the upstream ${scheme}${node}.SITE:${port}`,
  );
}

function describeIssue(issue: z.core.$ZodIssue, wanted: Readonly<Record<string, unknown>>): string {
  const option = String(issue.path[0] ?? 'app');
  if (issue.code === 'custom' && issue.params?.['namesOption'] === true) return issue.message;
  const wantsOne = issue.code === 'invalid_value' || (issue.code === 'invalid_type' && issue.expected === 'string');
  return wantsOne && issue.path.length === 1 && Array.isArray(wanted[option])
    ? `${option} takes one value, but was given more than once`
    : `${option}: ${issue.message}`;
}

/** Returns the users and groups in the rules that `putApp` has added for an app. */
export function listOwnSubjects({ rules }: Policy, host: string): string[] {
  const names = nameRules(host);
  const own = rules.filter(({ name, effect }) => effect === 'allow' && names.includes(name));
  return [...new Set(own.flatMap(({ subjects }) => subjects.map(formatSubject)))];
}

function listSubjects(policy: YamlText, name: string): readonly unknown[] {
  const index = findRule(policy, name);
  return index === -1 ? [] : [policy.get(['rules', index, 'allow'])].flat();
}

/** Sets the subjects of an allow rule. Creates the rule with `keys` if it is missing, and removes it if it has none. */
function putRule(policy: YamlText, name: string, subjects: readonly unknown[], keys?: object): YamlText {
  const [index, allow] = [findRule(policy, name), [...new Set(subjects)]];
  if (index === -1) return allow.length === 0 ? policy : policy.append(['rules'], { name, allow, ...keys });
  return allow.length === 0 ? policy.remove(['rules'], index) : setList(policy, ['rules', index, 'allow'], allow);
}

export function removeApp(policy: YamlText, host: string): YamlText {
  const edited = policy.delete(findAppKey(policy, host) ?? host, ['apps']);
  return nameRules(host).reduce((text, name) => putRule(text, name, []), edited);
}

export function makeExclusive(policy: YamlText, host: string): YamlText {
  const options = [{ name: 'exclusive', values: ['true'] }];
  return putApp(policy, { host, upstream: '', options, allow: [], openTo: [], disallow: [], isUpdate: true });
}

/** Returns a test for the entries of the policy's text that the edits of an app use: the app and its own rules. */
export function matchEntriesOfApp(host: string): (entry: unknown) => boolean {
  const names: readonly unknown[] = nameRules(host);
  return (entry) =>
    isRecord(entry) && (names.includes(entry['name']) || Object.keys(entry).some((key) => key.toLowerCase() === host));
}

/** Returns the names of an app's own rules. The hash avoids collisions with other apps' rules and hand-written rules. */
function nameRules(host: string): readonly [portRule: string, appRule: string] {
  const stem = `${host.replace('*.', 'any-').replace(/\..*/, '').slice(0, 40)}-${hash('sha256', host).slice(0, 6)}`;
  return [`app-${stem}`, `open-${stem}`];
}
