/** Parses resource files, and reports every problem with its file and line. */
import { hash } from 'node:crypto';
import { deserialize, serialize } from 'node:v8';
import { isRecord, quote } from '@xylem/base';
import { BoundedMap } from '@xylem/base/bounded-map';
import { removeByteOrderMarks, isBlankYaml } from '@xylem/base/yaml-characters';
import { POLICY_LIMITS, PolicyDocument, readNewPolicy } from '@xylem/policy';
import type { YamlValue } from '@xylem/policy';
import type * as z from 'zod';
import { createPacer } from '../store/pacer.ts';
import { NO_SOURCE, formatResource, isUserResource, sortUnique } from './resource.ts';
import type { Problem, Resource, Source } from './resource.ts';
import { SCHEMAS } from './schema.ts';
import type { GroupDeclaration } from './schema.ts';
import type { DeploymentDeclaration } from './scope.ts';
import { getResourceId } from '../store/records/apply-records.ts';

export interface ResourceFile {
  readonly path: string;
  readonly text: string;
}

export interface Declaration {
  readonly resource: Resource;
  readonly source: Source;
}

export interface ParsedFiles {
  /** By resource ID, in the order of the files. */
  readonly declarations: ReadonlyMap<string, Declaration>;
  readonly scope: (DeploymentDeclaration & { readonly source: Source }) | undefined;
  readonly problems: readonly Problem[];
  /** The paths of the files that hold neither content nor a comment, as a failed command leaves them. */
  readonly emptyPaths: readonly string[];
}

/** Each document is parsed synchronously, so this limit bounds how long the event loop is blocked. */
const MAX_DOCUMENT_CHARACTERS = 1_500_000;
/** A failed command leaves no more than this, so longer files need not be scanned. */
const MAX_EMPTY_CHARACTERS = 1_024;
const MAX_RESOURCES = 50_000;
/** Higher than `MAX_RESOURCES`, because `Group` documents and empty documents are not resources. */
const MAX_DOCUMENTS = 100_000;
const LIST_PART_CHARACTERS = 16_384;
/** How many more characters are parsed after the first problem, in order to report further problems. */
const MAX_CHARACTERS_AFTER_PROBLEM = 65_536;
export const MAX_PROBLEMS = 50;
/** In YAML, `---` at the start of a line can only be a document start marker. */
const DOCUMENT_START = /(?<=[\r\n])\ufeff*---(?:\s|$)/g;
/** A hyphen at the start of a line can only begin an item of the top-level list. */
const LIST_ITEM = /(?<=\n)-[ \n]/g;
/** Matches a document's first line of content. The capture group is set if that line starts a list. */
const CONTENT = /^(?:(-[ \n])|(?!---[ \t]*(?:#.*)?$)[ \t]*[^#%\s])/m;
/** The first line that `xylem policy get` writes. */
const POLICY_HEADER = /^# xylem policy version [0-9]+\b.*\n/;
const POLICY_KEYS = ['rules', 'admins'];
const SECRET_KEY = /pass(?:word|key)|secret|token|api-?keys?|private|totp/i;
const KINDS = Object.keys(SCHEMAS);
const MAX_REMEMBERED_BYTES = 16 * 1_024 * 1_024;
/** What an entry of `declaredByDocument` takes besides its value. */
const REMEMBERED_OVERHEAD_BYTES = 512;

type Declared = Resource | GroupDeclaration | DeploymentDeclaration;

/**
 * What each recently read, valid document declares, by the hash of its text. Most documents of a run are those of the
 * previous run, and parsing them is most of its cost. Values are serialized, because parsed strings retain their file.
 */
const declaredByDocument = new BoundedMap<string, Buffer>(
  MAX_REMEMBERED_BYTES,
  ({ length }) => length + REMEMBERED_OVERHEAD_BYTES,
);

export async function readResourceFiles(files: readonly ResourceFile[]): Promise<ParsedFiles> {
  const reader = new FileReader();
  for (const file of files) await reader.read(file);
  return {
    ...(await reader.finish()),
    emptyPaths: files.flatMap(({ path, text }) =>
      text.length <= MAX_EMPTY_CHARACTERS && isBlankYaml(text) && !text.includes('#') ? path : [],
    ),
  };
}

/** Removes the differences that editors and version control introduce. */
export function normalizeText(text: string): string {
  return removeByteOrderMarks(text).replaceAll(/\r\n?/g, '\n');
}

/** Lazily splits the text before matches of a global pattern, into pieces of at least `minLength` characters. */
function* splitBefore(text: string, pattern: RegExp, minLength = 1): Generator<string> {
  for (let start = 0; start < text.length;) {
    pattern.lastIndex = start + minLength;
    const end = pattern.exec(text)?.index ?? text.length;
    yield text.slice(start, end);
    start = end;
  }
}

class FileReader {
  readonly #declarations = new Map<string, Declaration>();
  readonly #groups: (GroupDeclaration & { readonly source: Source })[] = [];
  readonly #problems: Problem[] = [];
  /** One copy of the name of each group that a user has. */
  readonly #groupNames = new Map<string, string>();
  readonly #pace = createPacer();
  #scope: ParsedFiles['scope'];
  /** What the current document declares, and on which of its lines. Undefined if it holds the policy. */
  #declared: [Declared, line: number][] | undefined;
  #documents = 0;
  #spareCharacters = MAX_CHARACTERS_AFTER_PROBLEM;

  async read({ path, text }: ResourceFile): Promise<void> {
    let line = 1;
    let preamble = '';
    for (const piece of splitBefore(text, DOCUMENT_START)) {
      if (this.#isStopped) return;
      // Skip normalizing a piece that would exceed the limit even if removing every CR halved its length.
      const document = piece.length > 2 * MAX_DOCUMENT_CHARACTERS ? piece : preamble + normalizeText(piece);
      // Comments and directives before the first `---` belong to the document that follows.
      preamble =
        line === 1 && document.length <= MAX_DOCUMENT_CHARACTERS && !/^[ \t]*[^#%\s]/m.test(document) ? document : '';
      if (preamble !== '') continue;
      if (document.length > MAX_DOCUMENT_CHARACTERS) {
        const problem = `the document is longer than ${MAX_DOCUMENT_CHARACTERS} characters; divide it with ---`;
        return this.#report({ path, line }, problem);
      }
      // Parse a long top-level list in parts, to bound memory use.
      const isBlockList = CONTENT.exec(document)?.[1] !== undefined;
      for (const part of isBlockList ? splitBefore(document, LIST_ITEM, LIST_PART_CHARACTERS) : [document]) {
        if (!this.#admit(part)) return;
        if (!/^---\s*$/.test(part)) await this.#readDocument(part, { path, line });
        for (let at = part.indexOf('\n'); at >= 0; at = part.indexOf('\n', at + 1)) line += 1;
        await this.#pace();
      }
    }
  }

  get #isStopped(): boolean {
    return this.#problems.length >= MAX_PROBLEMS || this.#spareCharacters < 0 || this.#documents > MAX_DOCUMENTS;
  }

  /**
   * Returns whether to parse a document. After the first problem, only `MAX_CHARACTERS_AFTER_PROBLEM` more are parsed.
   */
  #admit(text: string): boolean {
    this.#documents += 1;
    if (this.#problems.length > 0) this.#spareCharacters -= text.length;
    return !this.#isStopped && this.#declarations.size <= MAX_RESOURCES;
  }

  async finish(): Promise<Omit<ParsedFiles, 'emptyPaths'>> {
    if (this.#declarations.size > MAX_RESOURCES)
      this.#report(NO_SOURCE, `the files have more than ${MAX_RESOURCES} resources; divide them among several owners`);
    if (this.#documents > MAX_DOCUMENTS)
      this.#report(NO_SOURCE, `the files have more than ${MAX_DOCUMENTS} documents; divide them among several owners`);
    const groupsOfUser = new Map<string, string[]>();
    for (const { name, members, source } of this.#groups) {
      for (const member of members) {
        const id = getResourceId({ kind: 'User', name: member });
        if (isUserResource(this.#declarations.get(id)?.resource)) {
          groupsOfUser.getOrInsert(id, []).push(name);
        } else if (this.#problems.length === 0) {
          const remedy = 'declare the user, or list the member under groups in the policy';
          this.#report(source, `Group ${name}: ${member} is not a User or ServiceAccount in these files; ${remedy}`);
        }
      }
      await this.#pace();
    }
    for (const [id, added] of groupsOfUser) {
      const declared = this.#declarations.get(id);
      if (declared === undefined || !isUserResource(declared.resource)) continue;
      const groups = sortUnique([...declared.resource.groups, ...added]);
      this.#declarations.set(id, { ...declared, resource: { ...declared.resource, groups } });
      await this.#pace();
    }
    return { declarations: this.#declarations, scope: this.#scope, problems: this.#problems };
  }

  async #readDocument(text: string, start: Source): Promise<void> {
    const key = hash('sha256', text, 'base64');
    const known = declaredByDocument.get(key);
    if (known !== undefined) {
      for (const [data, line] of deserialize(known) as [Declared, number][]) this.#declare(data, shift(start, line));
      return;
    }
    this.#declared = [];
    await this.#parseDocument(text, start);
    // After any problem, a document may have been read only in part.
    if (this.#declared !== undefined && this.#problems.length === 0)
      declaredByDocument.set(key, serialize(this.#declared));
  }

  async #parseDocument(text: string, start: Source): Promise<void> {
    const document = new PolicyDocument(text, POLICY_LIMITS.tokens);
    const value = document.plain();
    const earlier = this.#problems.length;
    const isPolicy = isRecord(value) && !('kind' in value) && POLICY_KEYS.some((key) => key in value);
    if (isPolicy && document.problems.length === 0) return this.#addPolicy(text, start);
    await this.#readValue(value, document, start);
    if (this.#problems.length === earlier) return;
    for (const { line, message } of document.findStrayCharacters())
      this.#problems.splice(earlier, 0, { ...shift(start, line), message });
  }

  async #readValue(value: YamlValue, document: PolicyDocument, start: Source): Promise<void> {
    for (const { line, message } of document.problems) this.#report(shift(start, line), message);
    if (document.problems.length > 0 || value === '') return;
    if (isRecord(value) && Object.keys(value).length === 0) return;
    const nulls = document.findNullLines();
    for (const line of nulls)
      this.#report(shift(start, line), 'null is not a value; remove it, or quote it if it is a name');
    if (nulls.length > 0) return;
    if (!isList(value)) return this.#readResource(value, new Locator(document, start, []));
    for (const [index, item] of value.entries()) {
      if (this.#isStopped) return;
      await this.#readResource(item, new Locator(document, start, [index]));
      await this.#pace();
    }
  }

  async #readResource(value: YamlValue, locator: Locator): Promise<void> {
    const source = locator.find([]);
    const expected = `use one of ${KINDS.join(', ')}`;
    if (!isRecord(value)) return this.#report(source, 'expected a resource with the keys kind and name');
    const { kind: written, ...fields } = value;
    if (typeof written !== 'string') return this.#report(source, `the key "kind" is missing; ${expected}`);
    const kind = KINDS.find((each) => each.toLowerCase() === written.toLowerCase().replaceAll(/[-_ ]/g, ''));
    const parsed = await SCHEMAS[kind ?? '']?.safeParseAsync(fields);
    if (parsed === undefined)
      return this.#report(locator.find(['kind']), `unknown kind ${quote(written)}; ${expected}`);
    for (const issue of parsed.error?.issues.slice(0, MAX_PROBLEMS) ?? []) this.#reportIssue(issue, `${kind}`, locator);
    const { data } = parsed;
    // The text of a block scalar starts on the line after its indicator.
    if (data?.kind === 'Policy') return this.#addPolicy(data.text, shift(locator.find(['text']), 2));
    if (data === undefined) return;
    this.#declared?.push([data, source.line - locator.start.line + 1]);
    this.#declare(data, source);
  }

  #declare(data: Declared, source: Source): void {
    const share = (names: readonly string[]): string[] => names.map((name) => this.#groupNames.getOrInsert(name, name));
    if (data.kind === 'Group') this.#groups.push({ ...data, source });
    else if (data.kind === 'Deployment') this.#setScope(data, source);
    else this.#add({ resource: isUserResource(data) ? { ...data, groups: share(data.groups) } : data, source });
  }

  /** Reports a schema issue without quoting the value, which may be a secret. */
  #reportIssue(issue: z.core.$ZodIssue, kind: string, locator: Locator): void {
    const { path } = issue;
    if (issue.code === 'unrecognized_keys') {
      for (const key of issue.keys.slice(0, MAX_PROBLEMS)) {
        const command = kind === 'OpenIdClient' ? 'apps openid set --new-secret' : 'users reset or xylem api-keys add';
        const remedy = SECRET_KEY.test(key)
          ? `secrets do not belong in these files; remove the key, and use xylem ${command}`
          : 'check its spelling in docs/operate/configuration-as-code.md';
        this.#report(locator.findKey(key), `${kind}: unknown key ${quote(key)}; ${remedy}`);
      }
      return;
    }
    const keys = path.filter((step) => typeof step === 'string').join('.');
    const message = locator.has(path)
      ? `${keys === '' ? '' : `${keys}: `}${issue.message}`
      : `the key ${quote(keys)} is missing; add it`;
    this.#report(locator.find(path), `${kind}: ${message}`);
  }

  #setScope(declaration: DeploymentDeclaration, source: Source): void {
    const earlier = this.#scope?.source;
    if (earlier === undefined) this.#scope = { ...declaration, source };
    else this.#report(source, `the deployment is also declared at ${earlier.path}:${earlier.line}; keep one`);
  }

  #addPolicy(written: string, start: Source): void {
    this.#declared = undefined;
    const outcome = readNewPolicy(written);
    for (const { line, message } of outcome.ok ? [] : outcome.problems) this.#report(shift(start, line), message);
    this.#add({
      resource: { kind: 'Policy', name: 'policy', text: removeByteOrderMarks(written).replace(POLICY_HEADER, '') },
      source: start,
    });
  }

  #add(declaration: Declaration): void {
    const { resource, source } = declaration;
    const earlier = this.#declarations.get(getResourceId(resource))?.source;
    if (earlier === undefined) this.#declarations.set(getResourceId(resource), declaration);
    else
      this.#report(source, `${formatResource(resource)} is also declared at ${earlier.path}:${earlier.line}; keep one`);
  }

  #report(source: Source, message: string): void {
    if (this.#problems.length < MAX_PROBLEMS) this.#problems.push({ ...source, message });
  }
}

/** Finds the lines of one resource's values. */
class Locator {
  readonly #document: PolicyDocument;
  readonly start: Source;
  readonly #base: readonly PropertyKey[];

  constructor(document: PolicyDocument, start: Source, base: readonly PropertyKey[]) {
    this.#document = document;
    this.start = start;
    this.#base = base;
  }

  has(path: readonly PropertyKey[]): boolean {
    return this.#document.has([...this.#base, ...path]);
  }

  find(path: readonly PropertyKey[]): Source {
    return shift(this.start, this.#document.locate([...this.#base, ...path]).line);
  }

  findKey(key: string): Source {
    return shift(this.start, this.#document.locateKey(this.#base, key).line);
  }
}

/** Converts a line number within a text that begins at `start` to a position in the file. */
function shift(start: Source, line: number): Source {
  return { path: start.path, line: start.line + line - 1 };
}

function isList(value: YamlValue): value is readonly YamlValue[] {
  return Array.isArray(value);
}
