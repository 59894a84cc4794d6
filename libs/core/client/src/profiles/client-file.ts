import { accessSync, existsSync, realpathSync, statSync } from 'node:fs';
import { dirname, join, resolve } from 'node:path';
import { errorCode } from '@xylem/base';
import { findStrayCharacter, removeByteOrderMarks } from '@xylem/base/yaml-characters';
import type { TransportMode } from '@xylem/net';
import { expandHome } from '@xylem/platform/home';
import { editForeignFile, makeDirectory } from '@xylem/platform';
import { domainName } from '@xylem/service';
import { Document, isMap, parseDocument } from 'yaml';
import * as z from 'zod';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { normalizeAddress, ROOT_PORT } from '../terminal/normalize-input.ts';
import { readInputFile } from '../terminal/text-file.ts';

const FILE_OPTIONS = { mode: 0o644, backup: false } as const;

const remembered = z.object({
  root: z
    .union([z.array(z.string()), z.string().transform((text) => text.split(','))])
    .transform((list) => list.map((text) => normalizeAddress(text, ROOT_PORT)))
    .catch([]),
  domain: z
    .string()
    .transform((text) => domainName().safeParse(text).data ?? text)
    .optional()
    .catch(undefined),
  user: z.string().optional().catch(undefined),
  oidc: z.boolean().catch(false),
  pin: z.string().optional().catch(undefined),
});

const optionalText = z.string().optional().catch(undefined);
const peeked = remembered.extend({ identityDir: optionalText, transport: optionalText });

/** Caches the last parsed file, because a command reads the same file several times. */
let lastPeeked: { readonly text: string; readonly settings: z.output<typeof peeked> } | undefined;

/** The settings of the last login, which are the defaults for the next one. */
export interface RememberedLogin {
  readonly root: readonly string[];
  readonly domain?: string | undefined;
  /** User name. Absent after single sign-on and before the first login. */
  readonly user?: string | undefined;
  readonly oidc: boolean;
  readonly pin?: string | undefined;
}

export function clientFile(directory: string): string {
  return join(directory, 'client.yaml');
}

export function isSamePath(left: string, right: string): boolean {
  const canonical = (path: string): string => (existsSync(path) ? realpathSync(path) : resolve(path));
  return canonical(left) === canonical(right);
}

/** Returns the valid settings in a file. Errors are ignored, because `loadClientConfig` reports them. */
export function peekSettings(file: string): z.output<typeof peeked> {
  try {
    // Do not read a pipe, because `loadClientConfig` could not read it again.
    const text = statSync(file).isFile() ? readInputFile(file) : '{}';
    if (lastPeeked?.text !== text)
      lastPeeked = { text, settings: peeked.parse(parseDocument(removeByteOrderMarks(text)).toJS()) };
    return lastPeeked.settings;
  } catch {
    return { root: [], oidc: false };
  }
}

/** Returns the settings of the last login in a directory, overridden by those in `file` if there is one. */
export function readClientFile(directory: string, file?: string): RememberedLogin {
  const read = (path: string): object => z.looseObject({}).catch({}).parse(readClientDocument(path).toJS());
  return remembered.parse({ ...read(clientFile(directory)), ...(file !== undefined && read(file)) });
}

/** Saves the login settings to client.yaml and preserves the rest of the file. */
export function writeClientFile(directory: string, login: RememberedLogin, path = clientFile(directory)): void {
  const document = readClientDocument(path);
  for (const [name, value] of Object.entries({ ...login, identityDir: directory })) {
    if (value === undefined || value === false) document.delete(name);
    else document.set(name, value);
  }
  makeDirectory(dirname(path));
  writeClientDocument(path, document);
}

/** Copies a directory's client.yaml. An `identityDir` key that points to `from` is changed to `identityDir`. */
export function copyClientFile(from: string, to: string, identityDir: string): void {
  const path = clientFile(from);
  const named = peekSettings(path).identityDir;
  let text = readInputFile(path);
  if (named !== identityDir && isSamePath(expandHome(named ?? from), from)) {
    const document = readClientDocument(path);
    document.set('identityDir', identityDir);
    text = String(document);
  }
  editForeignFile(clientFile(to), () => text, FILE_OPTIONS);
}

/** Saves the transport mode to an existing client.yaml. `auto` is left out, because older releases reject the key. */
export function saveTransportMode(directory: string, mode: TransportMode): void {
  const path = clientFile(directory);
  if (!existsSync(path)) return;
  const document = readClientDocument(path);
  if (mode === 'auto') document.delete('transport');
  else document.set('transport', mode);
  writeClientDocument(path, document);
}

function writeClientDocument(path: string, document: Document): void {
  editForeignFile(path, () => String(document), FILE_OPTIONS);
}

/** Parses client.yaml. Throws a CommandError for invalid YAML, so that the user's edits are not overwritten. */
function readClientDocument(path: string): Document {
  if (!existsSync(path)) return new Document({});
  const text = removeByteOrderMarks(readInputFile(path));
  const document = parseDocument(text);
  const [problem] = document.errors;
  const stray =
    problem !== undefined || !isMap(document.contents) ? findStrayCharacter(text, problem?.pos[0]) : undefined;
  if (stray !== undefined)
    throw new CommandError(STATUS.usage, `${path}:${stray.line}:${stray.column} is not valid YAML: ${stray.message}`);
  if (problem === undefined && document.toJS() !== null && !isMap(document.contents))
    throw new CommandError(STATUS.usage, `${path} is not a mapping of settings; fix or delete it`);
  if (problem === undefined) return document;
  throw new CommandError(
    STATUS.usage,
    `${path} is not valid YAML: ${problem.message.split('\n')[0]}; fix or delete it`,
  );
}

/** Like `existsSync`, but throws a CommandError if the directory cannot be read, which a new login would not repair. */
export function loginFileExists(file: string, status: number = STATUS.denied): boolean {
  try {
    accessSync(file);
    return true;
  } catch (error) {
    if (errorCode(error) !== 'EACCES') return false;
    const remedy = 'run the command as the owner of that directory, or correct its owner and mode';
    throw new CommandError(status, `cannot read the login in ${dirname(file)}: permission denied; ${remedy}`);
  }
}
