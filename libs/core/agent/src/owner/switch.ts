/**
 * The owner's switch is a file that `xylem site` writes and the agent only reads. While the file exists, the site is
 * closed, apart from the openings that the file lists.
 */
import { join } from 'node:path';
import { errorMessage, parseJson } from '@xylem/base';
import { isMissingFile, readTextFile } from '@xylem/platform/read-text';
import * as z from 'zod';

/** An exception to the closure. It opens one node or, if `node` is omitted, the whole site. */
const openingSchema = z.strictObject({ node: z.string().optional(), until: z.iso.datetime().optional() });
const fileSchema = z.strictObject({ open: z.array(openingSchema) });

export type Opening = z.output<typeof openingSchema>;

export interface SiteSwitch {
  readonly open: readonly Opening[];
  /** Set if the file is unreadable or malformed. The whole site is then closed. */
  readonly problem?: string;
}

export interface SwitchSettings {
  readonly identity: { readonly dir: string };
  readonly switchDir?: string | undefined;
}

/**
 * The file name is not configurable, because root writes this file, and an agent that can edit its own configuration
 * could otherwise make root overwrite any file.
 */
export function findSwitchFile({ switchDir, identity }: SwitchSettings): string {
  return join(switchDir ?? identity.dir, 'site-closed');
}

/** Returns the openings that have not ended. An empty file has none, so that a site can be closed on a full disk. */
export function readSwitch(file: string): SiteSwitch {
  if (isMissingFile(file)) return { open: [{}] };
  try {
    const { data } = fileSchema.safeParse(parseJson(readTextFile(file).trim() || '{"open":[]}'));
    return data ? { open: data.open.filter(isCurrent) } : { open: [], problem: `${file} is malformed` };
  } catch (error) {
    return { open: [], problem: errorMessage(error) };
  }
}

/** Without a node, reports whether the whole site is open. */
export function isOpen({ open }: SiteSwitch, node?: string): boolean {
  return open.some((opening) => (opening.node === undefined || opening.node === node) && isCurrent(opening));
}

/** Uses the machine's own clock, because the registry can influence the clock used for the policy. */
function isCurrent({ until }: Opening): boolean {
  return until === undefined || Date.now() < Date.parse(until);
}
