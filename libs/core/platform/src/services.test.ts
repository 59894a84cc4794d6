import assert from 'node:assert/strict';
import { existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import type { TestContext } from 'node:test';
import { WindowsBootTasks } from './boot-task.ts';
import { LaunchdDaemons } from './launchd.ts';
import { superviseProgram } from './supervisor.ts';
import { failedProgram, fakeSystem } from './testing/fake-system.ts';
import type { FakePrograms } from './testing/fake-system.ts';

const TASK = {
  command: ['C:\\Program Files\\R&D\\xylem.exe', 'leaf-agent', '--config', 'C:\\a b\\c.yaml'],
  description: 'Xylem leaf agent',
  directory: 'C:\\Program Files\\Xylem\\state\\leaf-agent',
};

function temporaryDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), 'xylem-services-'));
  t.after(() => rmSync(directory, { recursive: true }));
  return directory;
}

function setUpLaunchd(t: TestContext, programs: FakePrograms) {
  const library = temporaryDirectory(t);
  const directory = join(library, 'state', 'leaf-agent');
  for (const path of [directory, join(library, 'LaunchDaemons')]) mkdirSync(path, { recursive: true, mode: 0o700 });
  const system = fakeSystem('darwin', programs);
  const service = { command: ['/opt/R&D/xylem', 'leaf-agent'], description: 'Xylem leaf agent', directory };
  return { library, directory, service, commands: system.commands, daemons: new LaunchdDaemons(system, library) };
}

test('a launchd daemon runs under a new unprivileged account and is kept alive', async (t) => {
  const { library, directory, service, commands, daemons } = setUpLaunchd(t, (_, args) =>
    args[2] === '/Users' ? 'root 0\n_other 499\n' : 'staff 20\n_group 498\n',
  );
  await daemons.install(service);
  assert.ok(commands.includes('dscl . -create /Groups/_xylem PrimaryGroupID 497'));
  assert.deepEqual(commands.slice(-2), [
    'dscl . -create /Users/_xylem UniqueID 497',
    `chown -hR _xylem:_xylem ${directory} ${library}/Logs/xylem/leaf-agent.log`,
  ]);
  assert.equal(statSync(join(library, 'state')).mode & 0o777, 0o755);
  const plist = readFileSync(join(library, 'LaunchDaemons', 'xylem.leaf-agent.plist'), 'utf8');
  assert.match(plist, /<array><string>\/opt\/R&amp;D\/xylem<\/string><string>leaf-agent<\/string><\/array>/);
  assert.match(plist, /<key>UserName<\/key><string>_xylem<\/string>[^]*<key>KeepAlive<\/key><true\/>/);
  assert.match(daemons.listDirectories().join(), /xylem\/leaf-agent$/);
  assert.match(daemons.findProgramObstacle([join(directory, 'xylem')]) ?? '', /other users cannot read/);
});

test('a privileged service runs as root or SYSTEM, and keeps its directory from the other services', async (t) => {
  const { library, service, commands, daemons } = setUpLaunchd(t, () => '');
  await daemons.install({ ...service, isPrivileged: true });
  assert.deepEqual(commands, []);
  assert.match(readFileSync(join(library, 'LaunchDaemons', 'xylem.leaf-agent.plist'), 'utf8'), /<string>root</);
  await new WindowsBootTasks(fakeSystem('win32'), library).install({ ...TASK, isPrivileged: true });
  assert.match(readFileSync(join(library, 'xylem-leaf-agent.xml'), 'utf16le'), /<UserId>S-1-5-18</);
});

test('launchd loads a daemon again only after the old one has stopped', async (t) => {
  let printsLeft = 2;
  const { directory, service, commands, daemons } = setUpLaunchd(t, (_, [action]) =>
    action === 'print' && (printsLeft -= 1) < 0 ? failedProgram('Could not find service') : '_xylem 499\n',
  );
  await daemons.install(service);
  assert.ok(!commands.some((command) => command.includes('-create')));
  commands.length = 0;
  await daemons.restart(directory);
  const actions = commands.map((command) => command.split(' ')[1]);
  assert.deepEqual(actions, ['print', 'bootout', 'print', 'print', 'enable', 'bootstrap']);
  await daemons.remove(directory);
  assert.deepEqual(daemons.listDirectories(), []);
});

test('a boot task runs as LOCAL SERVICE without a time limit, and is stopped before it is deleted', async (t) => {
  const definitions = temporaryDirectory(t);
  const system = fakeSystem('win32');
  const tasks = new WindowsBootTasks(system, definitions);
  await tasks.install(TASK);
  const xml = readFileSync(join(definitions, 'xylem-leaf-agent.xml'), 'utf16le');
  assert.match(xml, /^\uFEFF<\?xml[^]*<BootTrigger>[^]*<UserId>S-1-5-19<[^]*<ExecutionTimeLimit>PT0S</);
  assert.ok(xml.includes('<Command>"C:\\Program Files\\R&amp;D\\xylem.exe"</Command>'));
  assert.ok(xml.includes('<Arguments>leaf-agent --config "C:\\a b\\c.yaml"</Arguments>'));
  assert.deepEqual(tasks.listDirectories(), [TASK.directory]);
  await tasks.restart(TASK.directory);
  await tasks.remove(TASK.directory);
  const actions = system.commands.map((command) => command.split(' ')[1]);
  assert.deepEqual(actions, ['/create', '/end', '/run', '/query', '/change', '/end', '/delete']);
  assert.deepEqual(tasks.listDirectories(), []);
});

test('a boot task is not recorded if Task Scheduler refuses it, and must run a protected program', async (t) => {
  const system = fakeSystem('win32', () => failedProgram('ERROR: Access is denied.'));
  const tasks = new WindowsBootTasks(system, temporaryDirectory(t));
  await assert.rejects(tasks.install(TASK), /schtasks failed: ERROR: Access is denied/);
  assert.deepEqual(tasks.listDirectories(), []);
  assert.equal(tasks.findProgramObstacle(['c:\\program files\\node.exe', 'C:\\Program Files\\x.js']), undefined);
  const obstacle = tasks.findProgramObstacle(['C:\\Program Files\\node.exe', 'C:\\Program Files 2\\x.js']);
  assert.match(obstacle ?? '', /x\.js, which is outside Program Files/);
});

test('a boot task runs a copy of an executable that is outside Program Files', async (t) => {
  const directory = temporaryDirectory(t);
  const [download, copy] = [join(directory, 'download.exe'), join(directory, 'xylem.exe')];
  const tasks = new WindowsBootTasks(fakeSystem('win32'), join(directory, 'tasks'));
  for (const version of ['first', 'second']) {
    writeFileSync(download, version);
    await tasks.install({ ...TASK, command: [download, 'leaf-agent'] });
    assert.equal(readFileSync(copy, 'utf8'), version);
  }
  assert.ok(readFileSync(join(directory, 'tasks', 'xylem-leaf-agent.xml'), 'utf16le').includes(`>"${copy}"<`));
});

test('the supervisor restarts a program until its configuration is invalid, and rotates the log', async (t) => {
  const directory = temporaryDirectory(t);
  const logFile = join(directory, 'service.log');
  const script =
    'cd "$0"; [ -e second ] && exit 2; [ -e first ] && touch second && kill -9 $$; touch first; echo hello';
  const options = { command: ['sh', '-c', script, directory], logFile, restartDelayMs: 0, maxLogBytes: 120 };
  assert.equal(await superviseProgram(options), 2);
  assert.ok(existsSync(`${logFile}.1`));
  assert.match(readFileSync(`${logFile}.1`, 'utf8'), /^hello\n.*\(0\); restarting it\n.*\(SIGKILL\); restarting it\n$/);
  assert.match(readFileSync(logFile, 'utf8'), /^.*exited \(2\); fix its configuration\n$/);
});
