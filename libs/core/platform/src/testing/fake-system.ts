import { win32 } from 'node:path';
import type { OperatingSystem, SystemProgramResult } from '../config.ts';

/** Returns a program's output, or its whole result. `name` has neither a directory nor an extension. */
export type FakePrograms = (name: string, args: readonly string[]) => string | SystemProgramResult;

export const FAKE_USER_SID = 'S-1-5-21-11-22-33-1001';

/** A macOS or Windows machine whose programs are simulated. `commands` records those that ran. */
export function fakeSystem(
  platform: NodeJS.Platform,
  programs: FakePrograms = () => '',
  variables: Readonly<Record<string, string>> = {},
): OperatingSystem & { readonly commands: string[] } {
  const commands: string[] = [];
  const runSync = (program: string, args: readonly string[]): SystemProgramResult => {
    if (!win32.isAbsolute(program)) throw new Error(`${program} would be searched for in PATH`);
    const name = win32.basename(program, '.exe');
    commands.push([name, ...args].join(' '));
    const result = name === 'whoami' && args[0] === '/user' ? `pc\\ann ${FAKE_USER_SID}\r\n` : programs(name, args);
    return typeof result === 'string' ? { status: 0, stdout: result, stderr: '' } : result;
  };
  return {
    platform,
    commands,
    home: () => (platform === 'win32' ? 'C:\\Users\\Ann Lee' : '/Users/ann'),
    variable: (name) => variables[name],
    run: (program, args) => Promise.resolve(runSync(program, args)),
    runSync,
  };
}

export function failedProgram(stderr: string): SystemProgramResult {
  return { status: 1, stdout: '', stderr };
}
