import { join } from 'node:path';
import { OUTDATED_SERVER_REMEDY, escapeUnprintable } from '@xylem/base';
import { formatTokenCommand } from '@xylem/pki';
import { formatApproximateDuration, formatColumns } from '@xylem/status';
import { AdminService, admin } from '@xylem/wire/admin';
import { Option } from 'commander';
import type { Command } from 'commander';
import type { AdminFlags, Registry } from '@xylem/client/admin/admin-client';
import { addCommandGroup, adminFlags, printFromRegistry, withAdminOptions } from '@xylem/client/options/common';
import type { Note, Terminal } from '@xylem/client/terminal/terminal';
import { formatJsonOutput } from '@xylem/client/terminal/json';
import { aimAtDrill } from '../../shared/server-files/drill-remedies.ts';
import { awaitRenewals } from './renewals.ts';

/** For each rotation phase, its description and the effect of the next step. */
const PHASES: Readonly<Record<string, readonly [string, string]>> = {
  steady: ['one root certificate is trusted and in use', 'creates a second root certificate and distributes both'],
  trusted: [
    'both root certificates are trusted, and the old one is in use',
    'starts signing with the new root certificate',
  ],
  signing: [
    'both root certificates are trusted, and the new one is in use',
    'removes the old root certificate and cannot be undone',
  ],
};

const OUTCOMES: Readonly<Record<string, string>> = {
  follows: 'follows the rotation',
  'unverified-key': 'may be stranded: a restore may have lost its latest key',
  'old-release': 'stranded: its release cannot follow a rotation',
  'no-handover': 'stranded: no hand-over leads from its root certificate to the current one',
};

async function formatCaStatus({ channel, deadlineMs }: Registry, json: boolean, flags: AdminFlags): Promise<string> {
  const answer = await channel.unary(AdminService.getAuthority, {}, deadlineMs);
  if (json) return authorityJson(answer);
  const { isDrillDirectory, selectAdminDirectory } = await import('@xylem/client/admin/admin-route');
  const adminDir = selectAdminDirectory(flags);
  const text = authorityText(answer, Date.now());
  return adminDir !== undefined && isDrillDirectory(join(adminDir, '..')) ? aimAtDrill(text, adminDir) : text;
}

function authorityJson(answer: admin.GetAuthorityResponse): string {
  const { domain, phase, generation, behind, usersUntilMs } = answer;
  const summarize = ({ fingerprint, notAfterMs, state }: admin.AuthorityRoot): object => ({
    fingerprint,
    state,
    notAfter: new Date(Number(notAfterMs)).toISOString(),
  });
  const [roots, retiredRoots] = [answer.roots.map(summarize), answer.retiredRoots.map(summarize)];
  const lagging = answer.lagging.map(({ identity, lastSeenMs, outcome }) => ({
    identity,
    lastSeen: new Date(Number(lastSeenMs)).toISOString(),
    outcome,
  }));
  const usersUntil = usersUntilMs === 0n ? {} : { usersUntil: new Date(Number(usersUntilMs)).toISOString() };
  const all = { domain, phase, generation: Number(generation), roots, behind, ...usersUntil, lagging, retiredRoots };
  const newSshKeys = answer.newSshKeys && {
    replacedAt: new Date(Number(answer.newSshKeys.replacedAtMs)).toISOString(),
    servers: answer.newSshKeys.servers,
    serverCount: answer.newSshKeys.serverCount,
  };
  const selfSigned = answer.selfSigned.map(({ notAfterMs, ...certificate }) => ({
    ...certificate,
    notAfter: new Date(Number(notAfterMs)).toISOString(),
  }));
  return formatJsonOutput({ ...all, newSshKeys, selfSigned });
}

function authorityText(answer: admin.GetAuthorityResponse, now: number): string {
  const { domain, phase, generation, roots, retiredRoots, behind, lagging } = answer;
  const rows = [...roots, ...retiredRoots].map(({ fingerprint, notAfterMs, state }) =>
    [fingerprint.slice(0, 16), state, formatApproximateDuration(Math.max(0, Number(notAfterMs) - now))].map(
      escapeUnprintable,
    ),
  );
  const lines = [
    `${escapeUnprintable(domain)}: ${phaseText(phase)}, generation ${generation}`,
    '',
    ...formatColumns([['ROOT', 'STATE', 'EXPIRES IN'], ...rows]),
    '',
    ...(behind.length === 0 && lagging.length > 0
      ? ['these services have been away since before the last rotation:']
      : behindLines(answer, now)),
    ...laggingTable(lagging, phase === 'steady' ? 'ON RETURN' : 'AFTER THE NEXT STEP', now),
    ...newSshKeyLines(answer.newSshKeys),
    ...selfSignedLines(answer.selfSigned, now),
  ];
  return `${lines.join('\n')}\n`;
}

function selfSignedLines(certificates: readonly admin.SelfSignedCertificate[], now: number): readonly string[] {
  if (certificates.length === 0) return [];
  const rows = certificates.map(({ names, fingerprint, notAfterMs }) =>
    [names.join(' '), formatApproximateDuration(Math.max(0, Number(notAfterMs) - now)), fingerprint].map(
      escapeUnprintable,
    ),
  );
  return [
    '',
    'unless a name has a trusted certificate, browsers get this self-signed one:',
    ...formatColumns([['NAME', 'EXPIRES IN', 'SHA-256 FINGERPRINT'], ...rows]),
  ];
}

function laggingTable(services: readonly admin.LaggingService[], heading: string, now: number): readonly string[] {
  if (services.length === 0) return [];
  const rows = services.map(({ identity, lastSeenMs, outcome }) =>
    [
      identity,
      `${formatApproximateDuration(Math.max(0, now - Number(lastSeenMs)))} ago`,
      OUTCOMES[outcome] ?? outcome,
    ].map(escapeUnprintable),
  );
  const table = ['', ...formatColumns([['SERVICE', 'LAST SEEN', heading], ...rows])];
  const stranded = services.find(({ outcome }) => outcome !== 'follows');
  if (stranded === undefined) return table;
  const command = escapeUnprintable(formatTokenCommand(stranded.identity));
  return [...table, '', `a stranded service must join again, with a token for its name, such as: ${command}`];
}

function leftBehindLines(services: readonly admin.LaggingService[]): readonly string[] {
  return services.length === 0 ? [] : ['', 'left behind:', ...laggingTable(services, 'ON RETURN', Date.now()).slice(1)];
}

function newSshKeyLines(replacement: admin.SshKeyReplacement | undefined): readonly string[] {
  if (replacement === undefined) return [];
  const { replacedAtMs, servers, serverCount } = replacement;
  const omitted = serverCount - servers.length;
  return [
    '',
    `the SSH keys were replaced at ${new Date(Number(replacedAtMs)).toISOString()}, including the gateway's host key`,
    'until an SSH server is updated, it accepts the old CA key and may refuse Xylem logins',
    'on a machine that joined with --ssh, run: sudo xylem ssh-authority --install',
    "on any other SSH server, replace the node's keys with those of: xylem ssh-authority NODE.SITE",
    ...(serverCount === 0 ? [] : ['these nodes offer SSH:', ...servers.map((name) => `  ${escapeUnprintable(name)}`)]),
    ...(omitted === 0 ? [] : [`  and ${omitted} more; see: xylem machines ls`]),
  ];
}

/** Says what a forward step means for SSH servers. */
function sshStepLines({ phase, keepsSshKeys, newSshKeys }: admin.RotateAuthorityResponse): readonly string[] {
  if (keepsSshKeys === undefined)
    return [`the last step changes the key that each SSH server must trust; ${OUTDATED_SERVER_REMEDY}`];
  if (newSshKeys !== undefined) return newSshKeyLines(newSshKeys);
  return phase === 'steady'
    ? ['the SSH keys are unchanged; if the old key was stolen, replace them with: xylem ca distrust']
    : [
        'SSH servers need no change, unless you will end with --new-ssh-keys or xylem ca distrust; in that case, first give them the next key (see docs/operate/ca-rotation.md)',
      ];
}

function phaseText(phase: string): string {
  return `${escapeUnprintable(phase)} (${PHASES[phase]?.[0] ?? 'unknown to this version'})`;
}

/**
 * Lists the identities that have not caught up with the rotation. Services renew automatically; users must log in
 * again.
 */
function behindLines(
  { behind, usersUntilMs }: Pick<admin.GetAuthorityResponse, 'behind' | 'usersUntilMs'>,
  now: number,
): string[] {
  if (behind.length === 0) return ['all certificates are up to date with the current rotation phase'];
  const users = behind.filter((name) => name.startsWith('user/'));
  const others = behind.filter((name) => !name.startsWith('user/'));
  const named = (names: readonly string[]): string => names.map(escapeUnprintable).join(' ');
  const ends = formatApproximateDuration(Math.max(0, Number(usersUntilMs) - now));
  return [
    ...(others.length === 0 ? [] : [`waiting for renewal: ${named(others)}`]),
    ...(users.length === 0 ? [] : [`waiting for user certificates to expire in ${ends}: ${named(users)}`]),
  ];
}

/** Moves the CA rotation one step. Returns a description of the new phase and of the next step. */
async function rotateAuthority(
  { channel, deadlineMs }: Registry,
  step: 'forward' | 'back',
  { force = false, newSshKeys }: { readonly force?: boolean; readonly newSshKeys?: boolean },
): Promise<string> {
  const code = step === 'forward' ? admin.RotationStep.ROTATION_STEP_FORWARD : admin.RotationStep.ROTATION_STEP_BACK;
  const answer = await channel.unary(AdminService.rotateAuthority, { step: code, force, newSshKeys }, deadlineMs);
  const { phase } = answer;
  const next = PHASES[phase]?.[1];
  const nextLine =
    step === 'forward' && phase === 'steady'
      ? 'the rotation is complete'
      : `the next step ${next ?? 'is unknown to this version'}`;
  const isQuiet = answer.behind.length === 0 && answer.leftBehind.length > 0;
  const behind = isQuiet ? [] : behindLines(answer, Date.now());
  const ssh = step === 'forward' ? sshStepLines(answer) : [];
  return `${[`now ${phaseText(phase)}`, ...behind, nextLine, ...ssh, ...leftBehindLines(answer.leftBehind)].join('\n')}\n`;
}

async function distrustAuthority(
  { channel, deadlineMs }: Registry,
  fingerprint: string,
  force: boolean,
  note: Note,
): Promise<string> {
  if (force) await awaitRenewals(() => channel.unary(AdminService.getAuthority, {}, deadlineMs), fingerprint, note);
  const answer = await channel.unary(AdminService.distrustAuthority, { fingerprint, force }, deadlineMs);
  const { phase, leftBehind, newSshKeys } = answer;
  const lines = [
    `the root ${escapeUnprintable(fingerprint)} is distrusted: its certificates are refused, and the registry no longer offers its hand-over`,
    `now ${phaseText(phase)}`,
    'to drop anything that was accepted under that root, restart the registries and root proxies, and stop and start the agents',
    ...newSshKeyLines(newSshKeys),
    ...leftBehindLines(leftBehind),
  ];
  return `${lines.join('\n')}\n`;
}

export function addCaCommand(program: Command, terminal: Terminal): void {
  const ca = addCommandGroup(program, 'ca', 'inspect and rotate the certificate authority (CA)');
  withAdminOptions(ca.command('status'))
    .description('show the rotation phase, the root and self-signed web certificates, and identities yet to renew')
    .option('--json', 'print as JSON')
    .action(async (options: { json?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) =>
        formatCaStatus(registry, options.json === true, adminFlags(self)),
      );
    });
  withAdminOptions(ca.command('rotate'))
    .description('advance the CA rotation by one phase; a full rotation has three phases')
    .option('--force', 'advance even if some identities have not renewed their certificates or are offline')
    .option('--new-ssh-keys', "in the last step, also replace the nodes' SSH CA keys and the SSH gateway's host key")
    .addOption(
      new Option(
        '--replace-expired',
        'on the server or a registry, replace a root CA that has expired; every machine must then join again',
      ).conflicts('newSshKeys'),
    )
    .action(async (options: { force?: boolean; newSshKeys?: boolean; replaceExpired?: boolean }, self: Command) => {
      if (options.replaceExpired === true) {
        const { replaceExpiredRoot } = await import('./expired.ts');
        return terminal.out(await replaceExpiredRoot(adminFlags(self)));
      }
      await printFromRegistry(terminal, self, (registry) => rotateAuthority(registry, 'forward', options));
    });
  withAdminOptions(ca.command('rollback'))
    .description('undo the last rotation phase; possible until the old root certificate is removed')
    .option('--force', 'roll back even if identities still have certificates from the new root')
    .action(async (options: { force?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) => rotateAuthority(registry, 'back', options));
    });
  withAdminOptions(ca.command('distrust <root>'))
    .description(
      'declare that the key of an old root CA is compromised; give the fingerprint shown in "ca status"; cannot be undone',
    )
    .option('--force', 'proceed even if identities will lose access')
    .action(async (root: string, options: { force?: boolean }, self: Command) => {
      await printFromRegistry(terminal, self, (registry) =>
        distrustAuthority(registry, root, options.force === true, (text) => terminal.note(text)),
      );
    });
}
