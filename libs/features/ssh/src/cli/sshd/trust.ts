import { existsSync, rmSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { unescape } from 'node:querystring';
import { editForeignFile, readForeignFile } from '@xylem/platform';
import { effectiveSettings, findDirectives } from './config.ts';

const KEYWORD = 'trustedusercakeys';
const UNSET = 'none';
const BEGIN_MARKER = '# BEGIN xylem join ';
const END_MARKER = '# END xylem join';

/** The CA keys of one agent's nodes. */
export interface AgentAuthorities {
  /** The agent's identity directory. A later join with the same directory replaces these keys. */
  readonly owner: string;
  readonly lines: readonly string[];
  /** Nodes, such as `web.berlin`, whose keys to remove if an earlier release wrote them without markers. */
  readonly formerNodes?: readonly string[];
}

export interface TrustedAuthorities {
  readonly keysFile: string;
  /** The keys of each agent, by its identity directory. */
  readonly blocks: ReadonlyMap<string, readonly string[]>;
  /** Lines outside the marked blocks, if Xylem created the file. Earlier releases wrote keys without markers. */
  readonly unmarked: readonly string[];
}

export interface SshdTrust {
  /** The `TrustedUserCAKeys` file that now holds the keys. */
  readonly keysFile: string;
  /**
   * Whether sshd must be reloaded. No reload is needed if sshd's configuration already names the keys file, because
   * sshd reads that file at every login.
   */
  readonly needsReload: boolean;
  /** Warnings about sshd settings that will still block some logins. Each warning includes a remedy. */
  readonly warnings: readonly string[];
}

/**
 * Makes sshd trust an agent's CA keys in addition to those it trusts already. sshd uses only the first
 * `TrustedUserCAKeys` directive, so the keys go into the file that is in effect, and a directive is added only if there
 * is none. Rejects, with the configuration unchanged, if sshd would not use the keys.
 */
export async function trustAuthorities(configFile: string, authorities: AgentAuthorities): Promise<SshdTrust> {
  const ownFile = ownKeysFile(configFile);
  const settings = await effectiveSettings(configFile);
  const current = settings.get(KEYWORD) ?? UNSET;
  const keysFile = current === UNSET ? ownFile : current;
  const undo = current === UNSET ? await addDirective(configFile, ownFile) : undefined;
  try {
    mergeKeys(keysFile, authorities, keysFile === ownFile);
  } catch (error) {
    undo?.();
    throw error;
  }
  return {
    keysFile,
    needsReload: keysFile === ownFile,
    warnings: warningsFor(configFile, keysFile, ownFile, settings),
  };
}

function ownKeysFile(configFile: string): string {
  return join(dirname(configFile), 'xylem_authority');
}

function directiveFile(configFile: string): string {
  return join(dirname(configFile), 'sshd_config.d', 'xylem.conf');
}

/** Reads the keys from the first `TrustedUserCAKeys` file in sshd's configuration. sshd need not be installed. */
export function readTrustedAuthorities(configFile: string): TrustedAuthorities {
  const ownFile = ownKeysFile(configFile);
  const named = findDirectives(configFile, KEYWORD).find(({ isConditional }) => !isConditional)?.value ?? UNSET;
  const keysFile = named === UNSET ? ownFile : resolve('/', named);
  const blocks = new Map<string, readonly string[]>();
  let rest = readLines(keysFile);
  for (const marker of rest.filter((line) => line.startsWith(BEGIN_MARKER))) {
    const { inside, outside } = splitBlock(rest, marker);
    if (inside !== undefined) blocks.set(unescape(marker.slice(BEGIN_MARKER.length)), inside);
    rest = outside;
  }
  return { keysFile, blocks, unmarked: keysFile === ownFile ? rest : [] };
}

/**
 * Removes an agent's keys. If Xylem created the keys file and it is now empty, also removes the directive that
 * `trustAuthorities` added, and deletes the file unless another directive refers to it.
 *
 * @returns `isLast` is true if no agent's keys remain.
 */
export function distrustAuthorities(
  configFile: string,
  owner: string,
  nodes: readonly string[],
): { readonly isLast: boolean; readonly needsReload: boolean } {
  const { keysFile } = readTrustedAuthorities(configFile);
  const isOwnFile = keysFile === ownKeysFile(configFile);
  editLines(keysFile, isOwnFile, (lines) => {
    const { outside } = splitBlock(lines, beginMarker(owner));
    return isOwnFile ? withoutNodes(outside, nodes) : outside;
  });
  const retained = readLines(keysFile);
  const isLast = !retained.some((line) => line.startsWith(BEGIN_MARKER) || parseTrustedNode(line) !== undefined);
  if (!isOwnFile || retained.length > 0) return { isLast, needsReload: false };
  const needsReload = removeDirective(directiveFile(configFile), keysFile);
  if (!findDirectives(configFile, KEYWORD).some(({ value }) => value === keysFile)) rmSync(keysFile, { force: true });
  return { isLast, needsReload };
}

/**
 * Removes the directive from the drop-in file, and reports whether it was there. Deletes the file if it is then empty.
 */
function removeDirective(dropIn: string, keysFile: string): boolean {
  const isChanged = editLines(dropIn, true, (lines) =>
    lines.filter((line) => line.trim() !== formatDirective(keysFile)),
  );
  if (readLines(dropIn).length === 0) rmSync(dropIn, { force: true });
  return isChanged;
}

/** Returns the node name, such as `web.berlin`, from the comment field of a Xylem CA key. */
export function parseTrustedNode(line: string): string | undefined {
  return /^\S+ \S+ xylem-(\S+)/.exec(line)?.[1];
}

function formatDirective(keysFile: string): string {
  return `TrustedUserCAKeys ${/\s/.test(keysFile) ? `"${keysFile}"` : keysFile}`;
}

/** Writes a drop-in file and verifies that sshd obeys it. Returns a function that reverts the change. */
async function addDirective(configFile: string, keysFile: string): Promise<() => void> {
  const disabled = findDirectives(configFile, KEYWORD).find(({ isConditional }) => !isConditional);
  if (disabled !== undefined) {
    throw new Error(`${disabled.place} sets TrustedUserCAKeys to none; remove that line to allow certificate logins`);
  }
  const dropIn = directiveFile(configFile);
  const ignored = new Error(
    `${configFile} does not include ${dropIn}; add "TrustedUserCAKeys ${keysFile}" before its first Match block`,
  );
  if (!existsSync(dirname(dropIn))) throw ignored;
  editLines(dropIn, true, (lines) => [`${formatDirective(keysFile)}\n`, ...lines]);
  const undo = (): void => void removeDirective(dropIn, keysFile);
  try {
    if ((await effectiveSettings(configFile)).get(KEYWORD) !== keysFile) throw ignored;
    return undo;
  } catch (error) {
    undo();
    throw error;
  }
}

/** Replaces this agent's marked block in the file and keeps every other line, the mode and the owner. */
function mergeKeys(file: string, { owner, lines, formerNodes = [] }: AgentAuthorities, isOwnFile: boolean): void {
  const stat = statSync(file, { throwIfNoEntry: false });
  if (stat?.isFile() === false) throw new Error(`TrustedUserCAKeys names ${file}, which is not a regular file`);
  if (!existsSync(dirname(file))) throw new Error(`TrustedUserCAKeys names ${file}, whose directory does not exist`);
  const begin = beginMarker(owner);
  // Earlier releases wrote keys without markers. To replace those keys, find them by their comment, which names the
  // node.
  const comments = new Set(lines.map(commentOf));
  editLines(file, isOwnFile, (before) => {
    const { outside } = splitBlock(before, begin);
    const unique = outside.filter((line) => !comments.has(commentOf(line)));
    const retained = isOwnFile ? withoutNodes(unique, formerNodes) : outside;
    return [...retained, begin, ...lines, END_MARKER].map((line) => (line.endsWith('\n') ? line : `${line}\n`));
  });
}

function beginMarker(owner: string): string {
  return `${BEGIN_MARKER}${encodeURI(owner)}`;
}

function readLines(file: string): readonly string[] {
  const isFile = statSync(file, { throwIfNoEntry: false })?.isFile() === true;
  return isFile ? splitLines(readForeignFile(file)).map((line) => line.trim()) : [];
}

/**
 * Edits a file's lines, and reports whether the file changed. Each line includes its line ending. Xylem's own files are
 * not backed up, because `Include sshd_config.d/*` would read the backup.
 */
function editLines(file: string, isOwnFile: boolean, edit: (lines: readonly string[]) => readonly string[]): boolean {
  const options = { mode: 0o644, ...(isOwnFile && { backup: false as const }) };
  return editForeignFile(file, (text) => edit(splitLines(text)).join(''), options).isChanged;
}

function splitLines(text = ''): readonly string[] {
  return text === '' ? [] : text.split(/(?<=\n)/);
}

/** Separates the lines of a marked block from all others. `inside` is absent unless both markers are found. */
function splitBlock(
  lines: readonly string[],
  begin: string,
): { readonly inside?: readonly string[]; readonly outside: readonly string[] } {
  const trimmed = lines.map((line) => line.trim());
  const start = trimmed.lastIndexOf(begin);
  const end = start < 0 ? -1 : trimmed.indexOf(END_MARKER, start);
  if (end < 0) return { outside: lines };
  return { inside: lines.slice(start + 1, end), outside: lines.toSpliced(start, end - start + 1) };
}

/** Drops the unmarked keys of the given nodes. Keys inside a marked block belong to another agent and stay. */
function withoutNodes(lines: readonly string[], nodes: readonly string[]): readonly string[] {
  let isInBlock = false;
  return lines.filter((line) => {
    isInBlock = line.trim().startsWith(BEGIN_MARKER) || (isInBlock && line.trim() !== END_MARKER);
    return isInBlock || !nodes.includes(parseTrustedNode(line) ?? '');
  });
}

function commentOf(line: string): string | undefined {
  return line.trim().split(' ')[2];
}

function warningsFor(
  configFile: string,
  keysFile: string,
  ownFile: string,
  settings: ReadonlyMap<string, string>,
): readonly string[] {
  const others = findDirectives(configFile, KEYWORD).filter(({ value }) => value !== keysFile);
  const warnings = others.flatMap(({ place, value, isConditional }) => {
    if (isConditional) {
      return `a Match block sets TrustedUserCAKeys ${value} (${place}), so Xylem logins that match the block are refused; copy Xylem's keys from ${keysFile} to allow them`;
    }
    if (keysFile !== ownFile || value === UNSET) return [];
    return `sshd ignores TrustedUserCAKeys ${value} (${place}) because ${keysFile} is named first; to trust both sets of keys, copy the keys from ${value} to ${keysFile}`;
  });
  for (const name of ['AuthorizedPrincipalsFile', 'AuthorizedPrincipalsCommand']) {
    const value = settings.get(name.toLowerCase()) ?? UNSET;
    if (value !== UNSET) {
      warnings.push(`${name} ${value} must list each account's own name, or Xylem logins to that account are refused`);
    }
  }
  if (settings.get('pubkeyauthentication') === 'no') {
    warnings.push('PubkeyAuthentication is off, so every certificate is refused; set it to yes');
  }
  return warnings;
}
