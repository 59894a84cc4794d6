import { globSync, mkdtempDisposableSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import ts from 'typescript';

import { toCheckOutcome, type Check, type CheckOutcome, type Problem } from './check.ts';
import { runCheckCommand, type CommandResult } from './command.ts';
import { listFiles, readWorkspace } from './workspace.ts';

/** Checks that every source file belongs to a tsconfig of its project and compiles. Test files are excluded. */
export const typecheck: Check = {
  name: 'typecheck',
  purpose: 'every source file compiles',
  run: (root) =>
    typecheckProjects(
      root,
      readWorkspace(root).projects.map(({ directory }) => directory),
    ),
};

/** One tsconfig of a project. */
interface Config {
  readonly path: string;
  /** The compiler options, as a key. */
  readonly options: string;
  readonly files: readonly string[];
}

/**
 * Compiles the sources of the projects in `directories`, which are relative to the repository root. Projects with the
 * same options share a run, because each run also checks the source of every library that it imports.
 */
export async function typecheckProjects(root: string, directories: readonly string[]): Promise<CheckOutcome> {
  const configs = directories.flatMap((directory) => readConfigs(root, directory));
  const results: CommandResult[] = [];
  for (const group of Map.groupBy(configs, ({ options }) => options).values()) {
    const [first] = group;
    const files = group.flatMap((config) => config.files);
    if (first !== undefined && files.length > 0) results.push(await compile(root, { ...first, files }));
  }
  const errors = results.flatMap(({ output }) => compilerErrors(output));
  const outcome = toCheckOutcome([...findUncompiledFiles(root, directories, configs), ...errors]);
  const broken = errors.length === 0 ? results.find(({ ok }) => !ok) : undefined;
  return broken === undefined ? outcome : { kind: 'failed', output: broken.output };
}

async function compile(root: string, { path, files }: Config): Promise<CommandResult> {
  using directory = mkdtempDisposableSync(join(tmpdir(), 'xylem-typecheck-'));
  const config = join(directory.path, 'tsconfig.json');
  const typeRoots = [join(root, 'node_modules/@types')];
  writeFileSync(config, JSON.stringify({ extends: path, compilerOptions: { typeRoots }, files, include: [] }));
  return await runCheckCommand(root, 'tsc', ['-p', config, '--pretty', 'false']);
}

function compilerErrors(output: string): readonly Problem[] {
  return output.split('\n').flatMap((line) => {
    const [, file, at, message] = /^([^\s(]+)\((\d+),\d+\): (error .*)$/.exec(line) ?? [];
    return file === undefined || message === undefined ? [] : [{ file, line: Number(at), message }];
  });
}

function readConfigs(root: string, directory: string): readonly Config[] {
  const names = globSync('tsconfig*.json', { cwd: join(root, directory) }).sort();
  return names.map((name) => {
    const path = join(root, directory, name);
    const { config } = ts.readConfigFile(path, (file) => ts.sys.readFile(file)) as { config: unknown };
    const { fileNames, options } = ts.parseJsonConfigFileContent(config, ts.sys, join(root, directory));
    return { path, options: JSON.stringify(options), files: fileNames.filter((file) => !isTestFile(file)) };
  });
}

function isTestFile(file: string): boolean {
  return file.endsWith('.test.ts');
}

/** Reports source files that the compiler would not see. */
function findUncompiledFiles(
  root: string,
  directories: readonly string[],
  configs: readonly Config[],
): readonly Problem[] {
  const compiled = new Set(configs.flatMap((config) => config.files.map((file) => relative(root, file))));
  const left = listFiles(root).filter((file) => file.endsWith('.ts') && !isTestFile(file) && !compiled.has(file));
  return directories.flatMap((directory) =>
    left
      .filter((file) => file.startsWith(`${directory}/`))
      .map((file) => ({ file, message: `no tsconfig of ${directory} includes it` })),
  );
}
