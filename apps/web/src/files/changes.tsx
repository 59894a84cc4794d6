/** Dialogs and requests for deleting, renaming and creating entries in the file browser. */
import { useSignal } from '@preact/signals';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { sendChange } from '../changes.ts';
import { askToConfirm } from '../ui/confirm.tsx';
import { Dialog } from '../ui/dialog.tsx';
import { Field } from '../ui/field.tsx';
import { fileApiUrl, join } from './location.ts';
import type { RemoteDirectory } from './location.ts';
import type { RemoteEntry } from '@xylem/ssh/proxy/files/messages';
import { reword } from '../ui/reword.ts';

/** Slightly longer than the root proxy's limit for one deletion. */
const DELETE_TIMEOUT_MS = 11 * 60_000;
const MAX_NAME_BYTES = 255;

export function confirmDeletion(at: RemoteDirectory, { name, kind, isLink }: RemoteEntry): Promise<boolean> {
  const path = escapeUnprintable(join(at.folder, name));
  const what = isLink
    ? `The link ${path} is deleted. What it points to is not affected.`
    : kind === 'folder'
      ? `The folder ${path} is deleted with everything in it. Links in it are deleted, but not followed.`
      : `The file ${path} is deleted.`;
  const title = `Delete ${escapeUnprintable(name)}?`;
  return askToConfirm({ title, verb: 'Delete', consequences: [what, 'This cannot be undone.'] });
}

export async function deleteEntry(at: RemoteDirectory, { name }: RemoteEntry): Promise<void> {
  const url = fileApiUrl(at, 'delete', join(at.folder, name));
  await sendChange(url, undefined, AbortSignal.timeout(DELETE_TIMEOUT_MS));
}

interface NameDialogProps {
  readonly at: RemoteDirectory;
  /** The entry to rename, or an empty string to create a folder. */
  readonly name: string;
  readonly onChanged: () => void;
  readonly onClose: () => void;
}

export function NameDialog({ at, name, onChanged, onClose }: NameDialogProps) {
  // A text field drops line breaks, so they are shown as the symbols ␊ and ␍ during editing.
  const shownName = name.replaceAll('\n', '␊').replaceAll('\r', '␍');
  const typed = useSignal(shownName);
  const problem = useSignal('');
  const save = async (): Promise<void> => {
    if (typed.value === shownName) return onClose();
    const wanted = shownName === name ? typed.value : typed.value.replaceAll('␊', '\n').replaceAll('␍', '\r');
    if (wanted.includes('/') || wanted === '.' || wanted === '..')
      throw new Error('A name cannot contain "/" or be "." or "..".');
    if (new TextEncoder().encode(wanted).length > MAX_NAME_BYTES)
      throw new Error(`A name can have at most ${MAX_NAME_BYTES} bytes.`);
    const to = join(at.folder, wanted);
    const url =
      name === '' ? fileApiUrl(at, 'new-folder', to) : fileApiUrl(at, 'rename', join(at.folder, name), { to });
    await sendChange(url);
    onClose();
    onChanged();
  };
  return (
    <Dialog title={name === '' ? 'New folder' : `Rename ${escapeUnprintable(name)}`} onClose={onClose}>
      <form
        class="fields"
        onSubmit={(event) => {
          event.preventDefault();
          save().catch((error: unknown) => (problem.value = escapeUnprintable(errorMessage(error))));
        }}
      >
        <Field label="Name" value={typed.value} onType={(text) => (typed.value = text)} required autofocus />
        <p class="problem" role="alert">
          {reword(problem.value)}
        </p>
        <footer>
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button type="submit" class="main">
            {name === '' ? 'Create' : 'Rename'}
          </button>
        </footer>
      </form>
    </Dialog>
  );
}
