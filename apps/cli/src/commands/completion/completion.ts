import { Argument } from 'commander';
import type { Command } from 'commander';
import { NAME_SYNTAX } from '@xylem/base';
import type { Terminal } from '@xylem/client/terminal/terminal';

export const SHELLS = ['bash', 'zsh', 'fish', 'powershell'] as const;
export type CompletionShell = (typeof SHELLS)[number];

/** The completions of one top-level command. */
interface Entry {
  readonly name: string;
  /** Subcommands and options. */
  readonly words: readonly string[];
  readonly takesNodes: boolean;
}

/**
 * Shell statements that set `nodes` to the path of the node name cache (see name-cache.ts), as `selectLogin` would.
 * `given` is the value of `--profile` on the command line.
 */
const FIND_NODES = [
  'base="${XDG_CONFIG_HOME:-$HOME/.config}/xylem"',
  'usual="$base/profiles/.default"; [ -d "$usual" ] || usual="$base"',
  'profile="${given:-${XYLEM_PROFILE:-$(cat "$base/current-profile" 2>/dev/null)}}"',
  'if [ -z "$given" ] && [ -n "${XYLEM_IDENTITY_DIR:-}" ]; then nodes="$XYLEM_IDENTITY_DIR/nodes"',
  'elif [ "${profile:-default}" = default ]; then nodes="$usual/nodes"',
  'else nodes="$base/profiles/$profile/nodes"; fi',
].join('; ');
/** Updates the cache in the background when it is ten minutes old. */
const REFRESH =
  '[ -n "$(find "$nodes" -mmin -10 2>/dev/null)" ] || { touch "$nodes" 2>/dev/null; (xylem ls ${given:+"--profile=$given"} >/dev/null 2>&1 &); }';
/** Shell command that prints the names of the profiles. */
const READ_PROFILES = `{ [ -f "$usual/client.yaml" ] && echo default; ls "$base/profiles" 2>/dev/null | LC_ALL=C grep -Eax "${NAME_SYNTAX}" | while read -r each; do [ -f "$base/profiles/$each/client.yaml" ] && echo "$each"; done; }`;
/**
 * Shell statements that scan the words before the cursor, in "$@". They set `given` (the value of `--profile`),
 * `command` and `wants` (`profile` or `database`, if such a name is being completed). A lone `=` is skipped, because
 * bash splits `--profile=NAME` into three words.
 */
const SCAN_WORDS = [
  'given=; command=; wants=; last=',
  'for each in "$@"; do if [ "$each" = "=" ]; then continue',
  'elif [ "$last" = --profile ]; then given="$each"',
  'else case "$each" in --profile=*) given="${each#*=}";; -*) ;; *) command="${command:-$each}";; esac; fi',
  'last="$each"; done',
  'case "$command $last" in *" --profile"|"profiles use"|"profiles rm") wants=profile;; "db connect") wants=database;; esac',
].join('; ');
/**
 * Shell command that prints only the valid names in the cache. The filter is needed because the names come from a
 * server and bash inserts completions without quoting them.
 */
const FILTER_NAMES = `LC_ALL=C grep -Eax "${NAME_SYNTAX}[.]${NAME_SYNTAX}"`;
const READ_NODES = `${FILTER_NAMES} "$nodes" 2>/dev/null`;
/**
 * Shell command that prints the databases cached by known-databases.ts, including those that need an access request.
 */
const READ_DATABASES = `cut -d " " -f 1 "\${nodes%/*}/databases" 2>/dev/null | ${FILTER_NAMES}`;
const READ_WANTED = `if [ "$wants" = database ]; then ${READ_DATABASES}; else ${READ_PROFILES}; fi`;

/**
 * Returns a script that completes commands, options and node names. It reads a cache instead of waiting for `xylem`.
 */
export function completionScript(shell: CompletionShell, program: Command): string {
  const entries = visibleCommands(program).map(entryOf);
  switch (shell) {
    case 'bash':
      return `_xylem() {
  local word="\${COMP_WORDS[COMP_CWORD]}"
  ${posixWords(entries, '${COMP_WORDS[@]:1:COMP_CWORD-1}')}
  local candidate candidates
  IFS=$' \\n' read -r -d '' -a candidates <<< "$offered"
  COMPREPLY=()
  for candidate in "\${candidates[@]}"; do
    if [[ $candidate == "$word"* ]]; then COMPREPLY+=("$candidate"); fi
  done
}
complete -F _xylem xylem
`;
    case 'zsh':
      return `_xylem() {
  ${posixWords(entries, '${(@)words[2,CURRENT-1]}')}
  compadd -- \${=offered}
}
compdef _xylem xylem
`;
    case 'fish':
      return fishScript(entries);
    case 'powershell':
      return powerShellScript(entries);
  }
}

function visibleCommands(command: Command): readonly Command[] {
  return command.createHelp().visibleCommands(command);
}

function entryOf(command: Command): Entry {
  const own = visibleCommands(command).map((sub) => sub.name());
  const options = command.options.flatMap(({ long, hidden }) => (hidden ? [] : (long ?? [])));
  const operands = [command, ...command.commands].flatMap(({ registeredArguments }) => registeredArguments);
  const takesNodes = operands.some((argument) => argument.name().includes('node.site'));
  return { name: command.name(), words: [...own, ...options, '--help'], takesNodes };
}

/** Returns the bash and zsh statements that set `offered` to the candidate words. */
function posixWords(entries: readonly Entry[], before: string): string {
  const cases = entries.map(({ name, words, takesNodes }) => {
    const names = takesNodes ? `$(${READ_NODES}) ` : '';
    return `    ${name}) offered="${names}${words.join(' ')}" ;;`;
  });
  return `local offered nodes base usual profile given command wants last each
  set -- "${before}"
  ${SCAN_WORDS}
  ${FIND_NODES}
  ${REFRESH}
  if [ -n "$wants" ]; then offered="$(${READ_WANTED})"
  elif [ -z "$command" ]; then offered="${entries.map(({ name }) => name).join(' ')}"
  else case "$command" in
${cases.join('\n')}
  esac; fi`;
}

function fishScript(entries: readonly Entry[]): string {
  const inShell = (script: string): string => `sh -c '${SCAN_WORDS}; ${FIND_NODES}; ${script}' (commandline -opc)`;
  const lines = entries.map(({ name, words, takesNodes }) => {
    const names = takesNodes ? '(__xylem_nodes) ' : '';
    return `complete -c xylem -n '__fish_seen_subcommand_from ${name}; and not __xylem_wants_name' -a '${names}${words.join(' ')}'`;
  });
  return `function __xylem_nodes
  ${inShell(`${REFRESH}; ${READ_NODES}`)}
end
function __xylem_names
  ${inShell(`[ "$wants" = profile ] || ${REFRESH}; ${READ_WANTED}`)}
end
function __xylem_wants_name
  ${inShell('[ -n "$wants" ]')}
end
function __xylem_wants_command
  ${inShell('[ -z "$wants$command" ]')}
end
complete -c xylem -f
complete -c xylem -n __xylem_wants_name -a '(__xylem_names)'
complete -c xylem -n __xylem_wants_command -a '${entries.map(({ name }) => name).join(' ')}'
${lines.join('\n')}
`;
}

/** Returns a script for Windows PowerShell 5.1 and PowerShell 7. It finds the cache as `selectLogin` does. */
function powerShellScript(entries: readonly Entry[]): string {
  const list = (words: readonly string[]): string => `@(${words.map((word) => `'${word}'`).join(', ')})`;
  return `Register-ArgumentCompleter -Native -CommandName xylem, xylem.exe -ScriptBlock {
  param($word, $line, $cursor)
  $words = @{
${entries.map(({ name, words }) => `    '${name}' = ${list(words)}`).join('\n')}
  }
  $takesNodes = ${list(entries.filter(({ takesNodes }) => takesNodes).map(({ name }) => name))}
  $given = $command = $last = ''
  foreach ($element in $line.CommandElements | Select-Object -Skip 1 | Where-Object { $_.Extent.EndOffset -lt $cursor }) {
    $each = $element.Extent.Text
    if ($last -eq '--profile' -or $each -like '--profile=*') { $given = $each -replace '^--profile=' }
    elseif (-not $command -and $each -notlike '-*') { $command = $each }
    $last = $each
  }
  $base = Join-Path $HOME '.config/xylem'
  if ($env:XDG_CONFIG_HOME) { $base = Join-Path $env:XDG_CONFIG_HOME 'xylem' }
  elseif ($env:LOCALAPPDATA -and (Test-Path -LiteralPath "$base/client.yaml", "$base/profiles") -notcontains $true) {
    $base = Join-Path $env:LOCALAPPDATA 'xylem'
  }
  $current = Get-Content -LiteralPath "$base/current-profile" -ErrorAction Ignore
  $name = $given, $env:XYLEM_PROFILE, $current, 'default' | Where-Object { $_ } | Select-Object -First 1
  $usual = if (Test-Path -LiteralPath "$base/profiles/.default") { "$base/profiles/.default" } else { $base }
  $directory = if ($name -eq 'default') { $usual } else { "$base/profiles/$name" }
  if ($env:XYLEM_IDENTITY_DIR -and -not $given) { $directory = $env:XYLEM_IDENTITY_DIR }
  $nodes = Join-Path $directory 'nodes'
  $nodeName = '^${NAME_SYNTAX}[.]${NAME_SYNTAX}$'
  $cache = Get-Item -LiteralPath $nodes -ErrorAction Ignore
  if (-not $cache -or $cache.LastWriteTime -lt (Get-Date).AddMinutes(-10)) {
    if ($cache) { try { $cache.LastWriteTime = Get-Date } catch {} }
    $refresh = [powershell]::Create().AddScript('xylem ls @args *> $null')
    if ($given) { $null = $refresh.AddArgument("--profile=$given") }
    $null = $refresh.BeginInvoke()
  }
  if ($last -eq '--profile' -or ($command -eq 'profiles' -and $last -in 'use', 'rm')) {
    $offered = @(if (Test-Path -LiteralPath "$usual/client.yaml") { 'default' })
    $offered += Get-ChildItem -LiteralPath "$base/profiles" -Name -ErrorAction Ignore |
      Where-Object { $_ -cmatch '^${NAME_SYNTAX}$' -and (Test-Path -LiteralPath "$base/profiles/$_/client.yaml") }
  }
  elseif ($command -eq 'db' -and $last -eq 'connect') {
    $offered = @(Get-Content -LiteralPath "$directory/databases" -ErrorAction Ignore) -replace ' .*' -cmatch $nodeName
  }
  elseif (-not $command) { $offered = $words.Keys | Sort-Object }
  else {
    $offered = @()
    if ($cache -and $takesNodes -contains $command) {
      $offered += @(Get-Content -LiteralPath $nodes) -cmatch $nodeName
    }
    $offered += $words[$command]
  }
  $offered | Where-Object { $_ -and $_.StartsWith($word) }
}
`;
}

export function addCompletionCommand(program: Command, terminal: Terminal): void {
  program
    .command('completion')
    .description('print a shell completion script; load it with: source <(xylem completion bash)')
    .addHelpText('after', '\nIn PowerShell, load it with: xylem completion powershell | Out-String | Invoke-Expression')
    .addArgument(new Argument('<shell>', 'shell to print the script for').choices(SHELLS))
    .action((shell: CompletionShell) => terminal.out(completionScript(shell, program)));
}
