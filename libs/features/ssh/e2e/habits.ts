/** Unix habits, each of which must give the same output with direct ssh and through Xylem. */
import assert from 'node:assert/strict';
import type { TestContext } from 'node:test';
import type { Workstation } from './workstation.ts';

/** A script runs in an empty directory. `$SSH` is the command, `$HOST` the server, and `$OTHER` another name of it. */
type Habit = readonly [name: string, script: string, expected: RegExp, except?: 'ssh' | 'xylem ssh'];

/**
 * `$HOLD` is a remote command that prints `finished` once `release` has run. `terminal` types its input into an interactive
 * shell. Under `set -m`, each job has its own process group and the default signal handling.
 */
const PRELUDE = String.raw`cd "$(mktemp -d -p ~)"
export HOLD="cd $PWD; touch began; timeout 60 sh -c 'until [ -e go ]; do sleep 0.05; done'; echo finished"
export SHARED="-o ControlMaster=auto -o ControlPersist=60 -o ControlPath=$PWD/master"
release() { sleep 1.2; touch go; }
terminal() { script -qfc 'bash --norc -i' screen >/dev/null; }
see() { timeout 60 sh -c 'until grep -qs "$0" screen; do sleep 0.05; done' "$1"; }
finish() { wait $1 2>/dev/null; echo status $?; }
set -m; exec 2> >(grep -v '^\[[0-9]\]')
`;

const sharedSurvives = (signal: string): string =>
  `$SSH $SHARED $HOST "touch $PWD/first; sleep 20" >/dev/null 2>&1 & first=$!; disown; await first
  $SSH $SHARED $HOST "$HOLD" & await began; kill -${signal} -$first; release; finish $!
  kill -KILL -$first 2>/dev/null; $SSH $SHARED -O exit $HOST 2>/dev/null`;

const HABITS: readonly Habit[] = [
  [
    'streams and the exit status',
    'echo in | $SSH $HOST "cat; echo err >&2; exit 7" 2>err; echo $?; cat err',
    /^in\n7\nerr$/,
  ],
  [
    'nohup and a hangup',
    'nohup $SSH $HOST "$HOLD" & await began; kill -HUP -$!; release; finish $!',
    /^finished\nstatus 0$/,
  ],
  ['Ctrl-C on the first command of a shared connection', sharedSurvives('INT'), /^finished\nstatus 0$/],
  ['a jump from one server to another', '$SSH -J $OTHER $HOST echo -J arrived', /^-J arrived$/],
  ...['HUP', 'TERM', 'TSTP'].map((signal): Habit => [
    `SIG${signal} for the first command of a shared connection`,
    sharedSurvives(signal),
    /^finished\nstatus 0$/,
  ]),
  ...['HUP', 'INT', 'QUIT', 'TERM'].map((signal): Habit => [
    `SIG${signal} for the process alone`,
    `$SSH $HOST "$HOLD" & await began; kill -${signal} $!; finish $!; touch go`,
    /^status 255$/,
  ]),
  [
    'SIGKILL closes the output',
    '{ $SSH $HOST "$HOLD" & await began; kill -KILL $!; finish $!; } 2>/dev/null | cat; touch go',
    /^status 137$/,
  ],
  [
    'a stopped job continues',
    '$SSH $HOST "$HOLD" & await began; kill -STOP -$!; release; kill -CONT -$!; sleep 0.2; finish $!',
    /^finished\nstatus 0$/,
  ],
  ['a reader that leaves early', '$SSH $HOST yes | head -1', /^y$/],
  ['20 MB in both directions', 'head -c 20M /dev/urandom >large; $SSH $HOST cat <large | cmp - large; echo $?', /^0$/],
  [
    '-f outlives its caller and the hangup',
    // ssh's child leaves the process group only after its parent has exited.
    '$SSH -f $HOST "$HOLD" & finish $!; sleep 1; kill -HUP -$! 2>/dev/null; release',
    /^status 0\nfinished$/,
  ],
  [
    "a caller's lock ends with the command",
    '(flock 200; $SSH $HOST true) 200>lock; flock -w 20 lock echo free',
    /^free$/,
  ],
  [
    'a stalled upload ends with ssh',
    `{ $SSH $HOST "echo \\$PPID >$PWD/server; exec cat >/dev/null" </dev/zero & await server; sleep 0.2; kill -STOP $(cat server)
      sleep 2; kill -TERM $!; } 2>&1 | timeout 30 cat >/dev/null; echo $?; kill -KILL $(cat server)`,
    /^0$/,
  ],
  ['closed descriptors', '$SSH $HOST echo reached <&- 2>&-', /^reached$/],
  ['the environment of cron', 'env -i HOME=$HOME PATH=$PATH setsid -w $SSH $HOST echo reached', /^reached$/],
  ['a strict umask and no temporary directory', 'umask 077; TMPDIR=/missing $SSH $HOST echo reached', /^reached$/],
  [
    'other login shells',
    'for shell in dash zsh fish; do SHELL=$(command -v $shell) $SSH $HOST echo $shell; done',
    /^dash\nzsh\nfish$/,
  ],
  [
    'an account without a login shell',
    'SHELL=/usr/sbin/nologin $SSH $HOST echo reached',
    /^reached$/,
    // ssh runs `Match exec` and the ProxyCommand with $SHELL.
    'ssh',
  ],
  [
    'nohup and a terminal that closes',
    `{ echo 'nohup $SSH $HOST "$HOLD" &'; await began
      echo 'kill -HUP $$'; release; } | terminal; ln -f nohup.out screen; see finished; cat screen`,
    /finished$/,
  ],
  [
    'the escapes ~^Z and ~.',
    String.raw`{ echo '$SSH -t $HOST "$HOLD"'; await began; printf '\r~\032'; see Stopped
      echo 'fg; echo status $? >result; exit'; sleep 1; printf '\r~.'; await result; } | terminal; touch go; grep -c Stopped screen; cat result`,
    /^1\nstatus 255$/,
  ],
  [
    'Ctrl-C reaches the remote terminal, whose size is the local one',
    String.raw`{ echo 'stty rows 33 cols 99; $SSH -t $HOST "trap \"stty size >$PWD/size; exit\" INT; touch $PWD/began; sleep 60"; touch ended; exit'
      await began; sleep 0.3; printf '\003'; await ended; } | terminal; cat size`,
    /^33 99$/,
  ],
  [
    'Ctrl-C at the prompt of sftp',
    String.raw`{ echo 'sftp $HOST; touch ended; exit'; see 'sftp>'; sleep 0.3; printf '\003'; release; echo "mkdir $PWD/made"; echo bye; await ended; } | terminal; ls -d made`,
    /^made$/,
    'xylem ssh',
  ],
  [
    'Ctrl-C under a program that shields ssh, as borg does',
    `(trap '' INT; exec $SSH $HOST "$HOLD") & await began; kill -INT -$!; release; finish $!`,
    /^finished\nstatus 0$/,
    // Node.js resets an ignored SIGINT when it starts.
    'xylem ssh',
  ],
];

export async function checkHabits(
  t: TestContext,
  { run }: Workstation,
  ssh: 'direct' | 'ssh' | 'xylem ssh',
): Promise<void> {
  const names = ssh === 'direct' ? 'SSH=ssh HOST=direct OTHER=direct2' : `SSH='${ssh}' HOST=web.berlin OTHER=db.berlin`;
  const applicable = HABITS.filter(([, , , except]) => except !== ssh);
  await Promise.all(
    applicable.map(([name, script, expected]) =>
      t.test(`${ssh}: ${name}`, async () => assert.match(await run(`export ${names}; ${PRELUDE}${script}`), expected)),
    ),
  );
}
