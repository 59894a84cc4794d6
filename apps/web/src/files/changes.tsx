/** Dialogs and requests that change entries in the file browser. Each acts on the directory that it was given. */
import { escapeUnprintable } from '@xylem/base';
import type { Listing, RemoteEntry } from '@xylem/ssh/proxy/files/messages';
import { AccountForm } from '../account/form.tsx';
import { sendChange } from '../changes.ts';
import { apiRequest } from '../session.ts';
import { onThisPage } from '../ui/action.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { Field } from '../ui/field.tsx';
import { showDialog } from '../ui/show-dialog.tsx';
import { fileApiUrl, formatHost, join } from './location.ts';
import type { RemoteDirectory } from './location.ts';
import { startUploads } from './uploads.ts';
import type { PendingUpload } from './uploads.ts';

/** Slightly longer than the root proxy's limit for one deletion. */
const DELETE_TIMEOUT_MS = 11 * 60_000;
const MAX_NAME_BYTES = 255;

export async function fetchListing(at: RemoteDirectory): Promise<Listing> {
  return (await (await apiRequest('GET', fileApiUrl(at, 'list'))).json()) as Listing;
}

/** Uploads files, and asks before it replaces any. Lists the folder again, because others may have changed it. */
export async function uploadFiles(at: RemoteDirectory, reading: Promise<readonly PendingUpload[]>): Promise<void> {
  const [chosen, { entries, isCut }] = await Promise.all([reading, onThisPage(fetchListing(at))]);
  const names = new Set(entries.map(({ name }) => name));
  const isNew = ({ name }: PendingUpload): boolean => !isCut && !names.has(name.split('/', 1)[0] ?? '');
  startUploads(chosen.filter(isNew), at, true);
  const replacing = chosen.filter((upload) => !isNew(upload));
  if (replacing.length === 0) return;
  const taken = [...new Set(replacing.map(({ name }) => name.split('/', 1)[0] ?? ''))];
  const noun = replacing.some(({ name }) => name.includes('/')) ? 'files and folders' : 'files';
  const title = `Replace ${taken.length === 1 ? escapeUnprintable(taken.join()) : `${taken.length} ${noun}`}?`;
  const consequences = [`Files of the same name in ${locate(at, '')} are overwritten.`, 'This cannot be undone.'];
  if (await askToConfirm({ title, verb: 'Replace', consequences })) startUploads(replacing, at, false);
}

export function confirmDeletion(at: RemoteDirectory, { name, kind, isLink }: RemoteEntry): Promise<boolean> {
  const path = locate(at, name);
  const what = isLink
    ? `The link ${path} is deleted. What it points to is not affected.`
    : kind === 'folder'
      ? `The folder ${path} is deleted with everything in it. Links in it are deleted, but not followed.`
      : `The file ${path} is deleted.`;
  const title = `Delete ${escapeUnprintable(name)}?`;
  return askToConfirm({ title, verb: 'Delete', consequences: [what, 'This cannot be undone.'] });
}

export async function deleteEntry(at: RemoteDirectory, { name, kind, isLink }: RemoteEntry): Promise<void> {
  const url = fileApiUrl(at, 'delete', name, { isFolder: kind === 'folder' && !isLink });
  await sendChange(url, undefined, AbortSignal.timeout(DELETE_TIMEOUT_MS));
}

function locate(at: RemoteDirectory, name: string): string {
  return `${escapeUnprintable(join(at.folder, name))} on ${formatHost(at.address)}`;
}

/** Asks for the new name of an entry and renames it. Without `name`, creates a folder. */
export function askForName(at: RemoteDirectory, name = ''): void {
  const title = name === '' ? 'New folder' : `Rename ${escapeUnprintable(name)}`;
  void showDialog<void>(title, (done) => <NameForm at={at} name={name} onClose={done} />);
}

interface NameFormProps {
  readonly at: RemoteDirectory;
  readonly name: string;
  readonly onClose: () => void;
}

function NameForm({ at, name, onClose }: NameFormProps) {
  // A text field drops line breaks, so they are shown as the symbols ␊ and ␍ during editing.
  const shownName = name.replaceAll('\n', '␊').replaceAll('\r', '␍');
  const save = async (typed: string): Promise<void> => {
    if (typed === shownName) return onClose();
    const wanted = shownName === name ? typed : typed.replaceAll('␊', '\n').replaceAll('␍', '\r');
    if (wanted.includes('/') || wanted === '.' || wanted === '..')
      throw new Error('A name cannot contain "/" or be "." or "..".');
    if (new TextEncoder().encode(wanted).length > MAX_NAME_BYTES)
      throw new Error(`A name can have at most ${MAX_NAME_BYTES} bytes.`);
    const to = join(at.folder, wanted);
    await sendChange(name === '' ? fileApiUrl(at, 'new-folder', wanted) : fileApiUrl(at, 'rename', name, { to }));
    onClose();
  };
  return (
    <AccountForm verb={name === '' ? 'Create' : 'Rename'} onSubmit={(valueOf) => save(valueOf('name'))}>
      <Field label="Name" name="name" defaultValue={shownName} required autofocus />
    </AccountForm>
  );
}
