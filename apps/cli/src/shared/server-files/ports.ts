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

/** Sections of existing files whose `listen` is loaded as an entry of `extraListen`. An edit moves it there. */
const OLD_SECTIONS = ['access', 'frontDoor'];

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
  return { main, http, earlier: [...read('extraListen'), ...OLD_SECTIONS.flatMap((key) => read(key, 'listen'))] };
}

export function setEarlierListeners(yaml: YamlText, addresses: readonly string[]): YamlText {
  const edited = OLD_SECTIONS.reduce((text, key) => text.delete(key), yaml);
  return addresses.length === 0 ? edited.delete('extraListen') : edited.set(['extraListen'], addresses);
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
