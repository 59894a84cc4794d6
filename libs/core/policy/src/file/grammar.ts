import type { Target } from '@xylem/base';
import {
  GROUP_NAME_RULE,
  USER_NAME_RULE,
  escapeUserName,
  formatPortRange,
  isName,
  normalizeGroupName,
  normalizeUserName,
  parsePortRange,
  parseSubnet,
  parseTarget,
  quoteAscii,
  unescapeUserName,
} from '@xylem/base';
import { normalizePorts, formatPortSpec } from '../rules/ports.ts';
import type { Pattern, PublishLocation, PortSpec, Subject, TargetPattern } from '../rules/types.ts';
import { encodeAppKey } from '../rules/wildcards.ts';

/** A parsed value, or a one-line error message that includes the remedy. */
export type PolicyParseResult<Value> =
  | { readonly ok: true; readonly value: Value }
  | { readonly ok: false; readonly why: string };

/** Maximum number of ports that one target may list. */
const MAX_PORTS = 256;
const MAX_PATTERN_LENGTH = 63;
const RULE_NAME = /^[A-Za-z0-9](?:[A-Za-z0-9._-]{0,61}[A-Za-z0-9])?$/;
/**
 * Local and directory accounts, such as `jürgen`, `CORP\bob`, `CORP+bob`, `Jane Doe` or `host$`. It never matches a
 * command-line option or a shell command.
 */
const LOGIN = /^(?=.{1,128}$)[\p{L}\p{N}_.](?:[\p{L}\p{M}\p{N}._@+'#\\ -]*[\p{L}\p{M}\p{N}._@+-])?\$?$/u;
/** Requires at least one dot, which browsers need in order to scope cookies. */
const HOST_NAME = /^(?=.{1,253}$)(?:[a-z0-9](?:[a-z0-9-]{0,61}[a-z0-9])?\.)+[a-z](?:[a-z0-9-]*[a-z0-9])$/;
/** Current and former keywords, which cannot be user names. */
const RESERVED: ReadonlySet<string> = new Set(['anonymous', 'everyone']);

export function parseGroupName(text: string): PolicyParseResult<string> {
  const group = normalizeGroupName(text);
  return group === undefined ? failure(`invalid group name ${quoteAscii(text)}; ${GROUP_NAME_RULE}`) : success(group);
}

export function parseUserName(text: string): PolicyParseResult<string> {
  if (text.startsWith('user:'))
    return failure(`group members have no "user:" prefix; write ${quoteAscii(text.slice('user:'.length))}`);
  if (text.startsWith('group:')) return failure('groups cannot be nested; list the users instead');
  const user = normalizeUserName(unescapeUserName(text));
  if (user === undefined) return failure(`invalid user name ${quoteAscii(text)}; ${USER_NAME_RULE}`);
  return RESERVED.has(user) ? failure(`invalid user name "${user}": it is a reserved word`) : success(user);
}

export function parseRuleName(text: string): PolicyParseResult<string> {
  return RULE_NAME.test(text)
    ? success(text)
    : failure(`invalid rule name ${quoteAscii(text)}; use 1 to 63 letters, digits, dots, underscores or hyphens`);
}

/** Parses `user:alice`, `alice`, `group:dba` or `everyone`. */
function parseSubject(text: string): PolicyParseResult<Subject> {
  const lower = lowerCase(text);
  if (lower === 'everyone') return success({ kind: lower });
  if (lower.startsWith('group:')) {
    const group = parseGroupName(text.slice('group:'.length));
    return group.ok ? success({ kind: 'group', group: group.value }) : group;
  }
  const user = parseUserName(lower.replace(/^user:/, ''));
  if (user.ok) return success({ kind: 'user', user: user.value });
  const hint = text.includes('=') ? ", and quote a name that contains commas: 'group:CN=Ops,OU=G'" : '';
  return failure(`invalid subject ${quoteAscii(text)}; write user:NAME, group:NAME or everyone${hint}`);
}

/** A subject of a rule. `anonymous`, which stored policies may name, matches no users and yields undefined. */
export function parseRuleSubject(text: string): PolicyParseResult<Subject | undefined> {
  return lowerCase(text) === 'anonymous' ? success(undefined) : parseSubject(text);
}

/** Like `parseSubject`, but rejects `everyone`. */
export function parseAdmin(text: string): PolicyParseResult<Subject> {
  return parseRoleHolder(text, 'an administrator');
}

export function parseAuditor(text: string): PolicyParseResult<Subject> {
  return parseRoleHolder(text, 'an auditor');
}

function parseRoleHolder(text: string, role: string): PolicyParseResult<Subject> {
  const subject = text === 'anonymous' ? undefined : parseSubject(text);
  if (subject !== undefined && (!subject.ok || subject.value.kind !== 'everyone')) return subject;
  return failure(`${text} cannot be ${role}; list users and groups`);
}

/** Parses a leaf cluster or node name that may contain `*` wildcards. */
export function parsePattern(written: string): PolicyParseResult<Pattern> {
  const text = lowerCase(written);
  if (text.length > MAX_PATTERN_LENGTH || !/^[a-z0-9*-]+$/.test(text)) {
    return failure(
      `invalid name pattern ${quoteAscii(written)}; use 1 to 63 letters, digits or hyphens, with * as a wildcard`,
    );
  }
  if (text.startsWith('-') || text.endsWith('-')) {
    return failure(`invalid name pattern ${quoteAscii(text)}: names cannot begin or end with -`);
  }
  return success(text);
}

/** Parses a target such as `db-*:5432` or `web:80,443,8000-8100`. A node without ports matches every port. */
export function parseTargetPattern(text: string): PolicyParseResult<TargetPattern> {
  const [node = '', list, ...more] = text.split(':');
  if (parseSubnet(text) !== undefined || parseSubnet(node) !== undefined)
    return failure(`${quoteAscii(text)} is an IP address or subnet, not a node name; list it under networks`);
  if (more.length > 0) return failure(`${quoteAscii(text)} has more than one colon; write NODE or NODE:PORT,PORT`);
  if (node.includes('.'))
    return failure(`${quoteAscii(text)} includes a site name; put the site in the rule's sites list`);
  const pattern = parsePattern(node);
  if (!pattern.ok) return pattern;
  if (list === undefined) return success({ node: pattern.value, ports: undefined });
  const texts = list.split(',').map((port) => port.trim());
  if (texts.length > MAX_PORTS)
    return failure(`${quoteAscii(text)} lists ${texts.length} ports; the limit is ${MAX_PORTS}`);
  const ports: PortSpec[] = [];
  for (const port of texts) {
    const read = parsePortRange(port);
    if (read === undefined)
      return failure(
        `invalid port ${quoteAscii(port)}; use ports from 1 to 65535, as in 80,443 or 8000-8100 or 53/udp, or omit the colon to match every port`,
      );
    ports.push(read);
  }
  return success({ node: pattern.value, ports: normalizePorts(ports) });
}

/** Parses an account name on the node, or the placeholder `{user}`. */
export function parseLogin(text: string): PolicyParseResult<string> {
  return text === '{user}' || LOGIN.test(text)
    ? success(text)
    : failure(
        `invalid login name ${quoteAscii(text)}; write an account name on the node, or '{user}' for the user's own name`,
      );
}

/** Parses a publish location: ports (`25565`, `20000-20099`, `5353/udp`) or a host pattern (`*.apps.example`). */
export function parsePublishLocation(text: string): PolicyParseResult<PublishLocation> {
  const range = parsePortRange(text);
  if (range !== undefined) return success(range);
  const host = lowerCase(text);
  if (HOST_NAME.test(host.replace(/^\*\./, 'any.'))) return success(host);
  return failure(
    `invalid publish location ${quoteAscii(text)}; write ports such as 20000-20099 or 53/udp, or *.apps.example`,
  );
}

/** Formats a publish location as it is written in a policy. */
export function formatPublishLocation(place: PublishLocation): string {
  return typeof place === 'string' ? place : formatPortRange(place);
}

/** Parses the public host name of an app, such as `grafana-berlin.apps.example`. */
export function parseHostName(text: string): PolicyParseResult<string> {
  return HOST_NAME.test(lowerCase(text))
    ? success(lowerCase(text))
    : failure(`invalid host name ${quoteAscii(text)}; use a DNS name without a port, such as grafana.apps.example`);
}

/** Parses an app's host name or wildcard. */
export function parseAppKey(text: string): PolicyParseResult<string> {
  const key = lowerCase(text);
  if (!key.includes('*')) return parseHostName(text);
  // Browsers accept no certificate for a wildcard directly under a top-level domain.
  return HOST_NAME.test(encodeAppKey(key)) && key.split('.').length > 2
    ? success(key)
    : failure(
        `invalid wildcard ${quoteAscii(text)}; write * as the whole first label, before a domain of two or more labels, as in '*.preview.example'`,
      );
}

/** Parses an app's target, such as `grafana.berlin:3000`. */
export function parseApp(text: string): PolicyParseResult<Target> {
  const parsed = parseTarget(lowerCase(text).replace(/\/tcp$/, ''), 'required');
  return parsed.ok && isName(parsed.target.node)
    ? success(parsed.target)
    : failure(`invalid app target ${quoteAscii(text)}; write NODE.SITE:PORT, such as grafana.berlin:3000`);
}

/** Formats an app's target as it is written in a policy. */
export function formatAppTarget({ node, leaf, port }: Target): string {
  return `${node}.${leaf}:${port}`;
}

/** Formats a subject. User names are escaped; see `escapeUserName`. */
export function formatSubject(subject: Subject): string {
  switch (subject.kind) {
    case 'user':
      return `user:${escapeUserName(subject.user)}`;
    case 'group':
      return `group:${subject.group}`;
    case 'everyone':
      return subject.kind;
  }
}

/** Formats a target pattern as it is written in a policy. */
export function formatTargetPattern({ node, ports }: TargetPattern): string {
  return ports === undefined ? node : `${node}:${ports.map(formatPortSpec).join(',')}`;
}

/** Converts only ASCII letters to lower case, so that a non-ASCII letter cannot become part of a valid name. */
function lowerCase(text: string): string {
  return text.replaceAll(/[A-Z]/g, (letter) => letter.toLowerCase());
}

function success<Value>(value: Value): PolicyParseResult<Value> {
  return { ok: true, value };
}

function failure(why: string): { readonly ok: false; readonly why: string } {
  return { ok: false, why };
}
