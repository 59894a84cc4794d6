import { existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { domainName } from '@xylem/service';
import { Document, parseDocument } from 'yaml';
import * as z from 'zod';
import { CommandError, STATUS } from '../terminal/exit.ts';
import { normalizeAddress, ROOT_PORT } from '../terminal/normalize-input.ts';
import { readTextFile } from '../terminal/text-file.ts';

const CLIENT_FILE = 'client.yaml';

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

/** The last login, for the next one. */
export interface RememberedLogin {
  readonly root: readonly string[];
  readonly domain?: string | undefined;
  /** undefined: single sign-on, or no login yet. */
  readonly user?: string | undefined;
  readonly oidc: boolean;
  readonly pin?: string | undefined;
}

export function readClientFile(directory: string): RememberedLogin {
  return remembered.parse(documentIn(directory).toJS() ?? {});
}

/** Puts the login into client.yaml; all else that stands there stays. */
export function writeClientFile(directory: string, login: RememberedLogin): void {
  const document = documentIn(directory);
  for (const [name, value] of Object.entries({ ...login, identityDir: directory })) {
    if (value === undefined || value === false) document.delete(name);
    else document.set(name, value);
  }
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, CLIENT_FILE), String(document), { mode: 0o644 });
}

/** Throws a CommandError when there is a file that is no YAML: it is for its writer to mend. */
function documentIn(directory: string): Document {
  const path = join(directory, CLIENT_FILE);
  if (!existsSync(path)) return new Document({});
  const document = parseDocument(readTextFile(path));
  const [problem] = document.errors;
  if (problem === undefined) return document;
  throw new CommandError(
    STATUS.usage,
    `${path} is not valid YAML: ${problem.message.split('\n')[0]}; mend or remove it`,
  );
}
