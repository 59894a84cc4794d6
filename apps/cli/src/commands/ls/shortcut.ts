/** `xylem ls [site] [--json]` while a background client runs. */
import { AccessService } from '@xylem/wire/access';
import { describeCaller } from '@xylem/client/background/caller';
import { askBackground } from '@xylem/client/background/control';
import type { NodeListing } from '@xylem/client/background/control-request';
import type { Shortcut } from '@xylem/client/feature';
import { STATUS } from '@xylem/client/terminal/exit';
import { failIfPartial } from '@xylem/client/terminal/partial';
import { updateStandardDirectory } from '../../shared/login/standard-directory.ts';
import { printNodes } from './ls.ts';

export const runShortcut: Shortcut = async (flags, args, terminal) => {
  const [leaf = '', ...others] = args.filter((arg) => arg !== '--json');
  const caller = others.length === 0 && /^(?!-)[a-z\d-]*$/.test(leaf) ? describeCaller(flags) : undefined;
  if (caller === undefined) return undefined;
  try {
    await updateStandardDirectory();
  } catch {
    // The usual path tries again, and prints a warning.
    return undefined;
  }
  const listing = await askBackground({ kind: 'list', ...caller, leaf });
  if (!isListing(listing)) return undefined;
  const response = AccessService.listNodes.responseDeserialize(Buffer.from(listing.nodes, 'base64'));
  const selection = { selector: [], includesReported: false };
  await printNodes(response, { login: listing, leaf, selection, json: args.includes('--json') }, terminal);
  failIfPartial();
  return STATUS.ok;
};

/** Only a background client of this version answers with an object. */
function isListing(answer: unknown): answer is NodeListing {
  return typeof answer === 'object' && answer !== null;
}
