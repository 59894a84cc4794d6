/** The forwards and the proxy that the background client keeps running for a profile. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isUdp, parseJson, parseTarget } from '@xylem/base';
import { writeKeyFile } from '@xylem/pki';
import * as z from 'zod';
import type { Profile } from '@xylem/client/profiles/profiles';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { LOOPBACK } from '@xylem/client/local/local-port';

export const PROXY_TARGET = 'proxy';

const listenerSchema = z.looseObject({
  /** A port, or the absolute path of a Unix socket or a named pipe. */
  local: z.union([z.int().min(1).max(65_535), z.string().min(1)]),
  /** `node.site[:port]`, or PROXY_TARGET. */
  target: z.string(),
  localUsers: z.enum(['me', 'any', 'auto']).default('me'),
  passwordFile: z.string().optional(),
  allowOrigin: z.array(z.string()).readonly().optional(),
});
export type SavedListener = z.output<typeof listenerSchema>;

export function savedListenersFile({ directory }: Profile): string {
  return join(directory, 'forwards.json');
}

/** Throws a CommandError if the file is invalid, which keeps the caller from overwriting the file. */
export function readSavedListeners(profile: Profile): readonly SavedListener[] {
  const file = savedListenersFile(profile);
  if (!existsSync(file)) return [];
  const json = parseJson(readInputFile(file));
  const { data, error } = z.array(listenerSchema).safeParse(json);
  if (data !== undefined) return data;
  const cause =
    json === undefined ? 'it is not JSON' : `${error.issues[0]?.message} at ${error.issues[0]?.path.join('.')}`;
  throw new CommandError(STATUS.usage, `cannot read the saved forwards in ${file}: ${cause}; fix or delete the file`);
}

export function writeSavedListeners(profile: Profile, listeners: readonly SavedListener[]): void {
  writeKeyFile(savedListenersFile(profile), `${JSON.stringify(listeners, undefined, 2)}\n`);
}

/** Returns the local address, which identifies a listener among those of all profiles. */
export function formatSavedAddress({ local, target }: Pick<SavedListener, 'local' | 'target'>): string {
  if (typeof local === 'string') return local;
  const parsed = parseTarget(target, 'required');
  return `${LOOPBACK}:${local}${parsed.ok && isUdp(parsed.target.port) ? '/udp' : ''}`;
}
