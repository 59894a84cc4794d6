/**
 * The public ports of `xylem server`. A previous port stays open until `--close-port`, because some machines may know
 * only that port.
 */
import { join } from 'node:path';
import { stateDirectory } from '@xylem/client/profiles/config';
import { shellCommand } from '@xylem/client/terminal/quoting';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { YamlText } from '@xylem/service/yaml-text';
import { portOf } from '../admin/address-usage.ts';

/** Listen addresses. `http` is empty if there is no such listener. */
export interface Listeners {
  readonly main: string;
  readonly http: string;
  readonly earlier: readonly string[];
}

export function readListeners(proxyFile: string): Listeners {
  const yaml = new YamlText(readInputFile(proxyFile));
  const read = (...path: readonly string[]): string[] =>
    [yaml.get(path)].flat().filter((each) => typeof each === 'string');
  const [[main = '[::]:7200'], [http = '']] = [read('listen'), read('http', 'listen')];
  return { main, http, earlier: [...read('access', 'listen'), ...read('extraListen')] };
}

/**
 * The first address goes into `access.listen`, so that the server still listens there after a rollback to release 0.5.
 */
export function setEarlierListeners(yaml: YamlText, [first, ...more]: readonly string[]): YamlText {
  const edited = first === undefined ? yaml.delete('access') : yaml.merge(['access'], { listen: first });
  return more.length === 0 ? edited.delete('extraListen') : edited.set(['extraListen'], more);
}

export function describeUnserved(address: string, directory: string): string {
  const port = `${portOf(address)}`;
  const remedy = `to move there, run: ${formatServerCommand(directory, '--port', port)}`;
  return `${address} is announced, but the server does not listen on port ${port}; ${remedy}`;
}

export function formatServerCommand(directory: string, ...flags: readonly string[]): string {
  const isDefault = directory === join(stateDirectory(), 'server');
  return shellCommand(['xylem', 'server', ...flags, ...(isDefault ? [] : ['--dir', directory])]);
}
