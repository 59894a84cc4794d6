/** `xylem site pin` and `xylem site unpin`, which users run on their own computers. */
import { errorMessage, escapeUnprintable, foldCase } from '@xylem/base';
import { SITE_NAMESPACE, formatSshFingerprint, isSignerUsable, listSignersFor } from '@xylem/pki/signers';
import type { AllowedSigner } from '@xylem/pki/signers';
import type { Command } from 'commander';
import { addClientCommand, connectionFlags } from '@xylem/client/options/common';
import { loadClientConfig } from '@xylem/client/profiles/config';
import {
  NOTED_SITES_FILE,
  PINNED_SITES_FILE,
  SiteListFile,
  parseSiteLines,
  splitLines,
} from '@xylem/client/profiles/known-sites';
import { CommandError, STATUS } from '@xylem/client/terminal/exit';
import { JSON_OPTION, formatJsonOutput } from '@xylem/client/terminal/json';
import type { JsonFlag } from '@xylem/client/terminal/json';
import type { Terminal } from '@xylem/client/terminal/terminal';
import { readInputFile } from '@xylem/client/terminal/text-file';
import { formatTable } from '../../shared/output/table.ts';

interface PinFlags extends JsonFlag {
  readonly signers?: string;
  readonly strict?: boolean;
}

type SiteFiles = Readonly<Record<'pinned' | 'noted', SiteListFile>>;

export function addPinCommands(group: Command, terminal: Terminal): void {
  addClientCommand(
    group,
    'pin [site] [key...]',
    "on your own computer, refuse a site unless it proves this key (default: the key that it first proved); without a site, list the sites' keys",
  )
    .option('--signers <file>', 'pin the lines of this file, as xylem site status prints them')
    .option('--strict', 'refuse every site that is not pinned')
    .option('--no-strict', 'allow sites that are not pinned again')
    .option(...JSON_OPTION)
    .action((site: string | undefined, key: readonly string[], flags: PinFlags, self: Command) => {
      const files = openFiles(self);
      const lines = readNewPins(files, site && foldCase(site), key, flags.signers);
      const names = parseSiteLines(lines.join('\n')).map(({ principals }) => principals);
      if (flags.strict !== undefined) files.pinned.set('isStrict', flags.strict);
      for (const line of files.pinned.replace(names, lines))
        if (!lines.includes(line)) terminal.note(`replaced this pin: ${escapeUnprintable(line)}\n`);
      files.noted.replace(names);
      terminal.out(formatSites(files, names, flags));
    });
  addClientCommand(group, 'unpin <site>', "on your own computer, forget a site's key").action(
    (site: string, _: unknown, self: Command) => unpinSite(openFiles(self), foldCase(site), terminal),
  );
}

function openFiles(self: Command): SiteFiles {
  const { identityDir } = loadClientConfig(connectionFlags(self));
  return {
    pinned: new SiteListFile(identityDir, PINNED_SITES_FILE),
    noted: new SiteListFile(identityDir, NOTED_SITES_FILE),
  };
}

function readNewPins(
  { pinned, noted }: SiteFiles,
  site: string | undefined,
  key: readonly string[],
  file: string | undefined,
): readonly string[] {
  if (site === undefined) return file === undefined ? [] : validatePins(readInputFile(file), file);
  if (file !== undefined) throw new CommandError(STATUS.usage, 'give either a site or --signers');
  if (site.includes('.'))
    throw new CommandError(STATUS.usage, `${JSON.stringify(site)} is not a site; give only the part after the dot`);
  // The shell has removed the quotes of a pasted line.
  const quote = (word: string): string => word.replaceAll(/\b(namespaces|valid-\w+)=([^",]+)/g, '$1="$2"');
  if (key.length > 0) return validatePins([site, ...key.map(quote)].join(' '), 'the key');
  const isOwn = (line: string): boolean => parseSiteLines(line)[0]?.principals === site;
  const known = [pinned, noted].map((each) => each.read().lines.filter(isOwn)).find((lines) => lines.length > 0);
  if (known !== undefined) return known;
  const remedy = "connect to it once, or give the line that xylem site status prints on the site's machine";
  throw new CommandError(STATUS.noHost, `site ${escapeUnprintable(site)} has not proved a key yet; ${remedy}`);
}

function validatePins(text: string, source: string): readonly string[] {
  try {
    const signers = parseSiteLines(text);
    const isUsable = (signer: AllowedSigner): boolean =>
      isSignerUsable({ signers, revoked: [] }, signer, SITE_NAMESPACE, signer.validAfterMs);
    const other = signers.find((signer) => !isUsable(signer));
    if (other !== undefined) throw new Error(`the line for ${other.principals} is not for ${SITE_NAMESPACE}`);
    // A pattern that no site can match would pin nothing.
    const invalid = signers.find(({ principals }) => !/^[a-z0-9*?!,-]+$/.test(principals));
    if (invalid !== undefined) throw new Error(`${invalid.principals} is not a site or a pattern of sites`);
    if (signers.length === 0) throw new Error('no key is listed');
    return splitLines(text).filter((line) => !line.startsWith('#'));
  } catch (cause) {
    const remedy = "nothing was changed; use the line that xylem site status prints on the site's machine";
    throw new CommandError(STATUS.usage, escapeUnprintable(`${source}: ${errorMessage(cause)}; ${remedy}`), { cause });
  }
}

/** Describes the keys with these principals, or all keys if `names` is empty. */
function formatSites({ pinned, noted }: SiteFiles, names: readonly string[], { json }: JsonFlag): string {
  const { isStrict, pinsOnFirstUse } = pinned.read();
  const sites = [pinned, noted].flatMap((file) =>
    file
      .read()
      .signers.filter(({ principals }) => names.length === 0 || names.includes(principals))
      .map(({ principals, key, isAuthority }) => ({
        site: principals,
        key: formatSshFingerprint(key),
        authority: isAuthority,
        pinned: file === pinned,
      })),
  );
  if (json === true) return formatJsonOutput({ strict: isStrict, pinOnFirstUse: pinsOnFirstUse, sites });
  const rows = sites.map((each) => [
    each.site,
    `${each.authority ? 'certificates of ' : ''}${each.key}`,
    each.pinned ? 'pinned' : 'only noted',
  ]);
  const table = rows.length === 0 ? 'no site key is known\n' : formatTable([['SITE', 'KEY', 'STATE'], ...rows]);
  if (isStrict) return `${table}strict mode refuses all other sites\n`;
  return pinsOnFirstUse ? `${table}other sites are pinned on first use\n` : table;
}

function unpinSite({ pinned, noted }: SiteFiles, site: string, terminal: Terminal): void {
  const removed = [...pinned.replace([site]), ...noted.replace([site])];
  for (const line of removed) terminal.out(`forgot ${escapeUnprintable(line)}\n`);
  const { signers, isStrict } = pinned.read();
  const [pattern] = listSignersFor(signers, site);
  if (pattern !== undefined) {
    const remedy = `to exempt the site, append ,!${site} to that pattern in ${pinned.path}`;
    throw new CommandError(STATUS.failed, escapeUnprintable(`${pattern.principals} still pins ${site}; ${remedy}`));
  }
  if (removed.length === 0)
    throw new CommandError(STATUS.noHost, `no key of site ${escapeUnprintable(site)} is known; see: xylem site pin`);
  if (isStrict) terminal.note('strict mode now refuses the site; to end that mode: xylem site pin --no-strict\n');
}
