import { foldHostName } from '@xylem/base';
import type { Command } from 'commander';

/** Reads the host name argument, which may also be the app's URL. */
export function readHost({ args }: Command, position = 0): string {
  const text = args[position] ?? '';
  return foldHostName(/^https?:\/\/([^/:]+)(?::\d+)?\/?$/i.exec(text)?.[1] ?? text);
}
