import { signal, useSignal } from '@preact/signals';
import { errorMessage, escapeUnprintable } from '@xylem/base';
import { useEffect, useRef } from 'preact/hooks';
import { formatSize } from '../connections/rates.ts';
import { sessionUrl, apiRequest, RequestFailedError, session } from '../session.ts';
import { LoginForm } from '../terminals/login-form.tsx';
import { ConfirmDialog } from '../ui/confirm.tsx';
import { Icon } from '../ui/icon.tsx';
import { Empty, LoadingIndicator } from '../ui/screen.tsx';
import { confirmDeletion, deleteEntry, NameDialog } from './changes.tsx';
import type { Listing, RemoteEntry, FilesLogin } from '@xylem/ssh/proxy/files/messages';
import { join, linkTo, currentDirectory, fileApiUrl } from './location.ts';
import type { RemoteDirectory } from './location.ts';
import { Preview } from './preview.tsx';
import { readDroppedFiles, startUploads } from './uploads.ts';
import type { PendingUpload } from './uploads.ts';
import './files.css';
import { navigate } from '../route.ts';
import { AccountMenu } from '../terminals/account-menu.tsx';
import { ChallengeForm } from '../terminals/challenge-form.tsx';
import { lastLogin } from '../terminals/logins.ts';
import type { NodeCredentials } from '../terminals/tab.ts';
import { reword } from '../ui/reword.ts';
import { Table } from '../ui/table.tsx';

/** Uploads that would overwrite files and await confirmation. */
const conflictingUploads = signal<readonly PendingUpload[]>([]);

export function FilesScreen() {
  const at = currentDirectory.value;
  const now = view.value;
  const host = at.address.replace(/:22$/, '');
  useEffect(() => {
    view.value = { kind: 'loading' };
    void open(at);
  }, [at.proxy, at.address, at.folder]);
  useEffect(() => {
    document.title = `${host} · Files · Xylem`;
  }, [host]);
  switch (now.kind) {
    case 'login':
      return (
        <main id="main" tabIndex={-1}>
          <LoginForm {...now} address={at.address} onLogin={(login, proof) => void open(at, login, { proof })} />
        </main>
      );
    case 'challenge':
      return (
        <main id="main" tabIndex={-1}>
          <ChallengeForm {...now} address={at.address} onAnswer={(answers) => void open(at, '', { answers })} />
        </main>
      );
    case 'listed':
      return <Folder at={{ ...at, folder: now.listing.path }} listing={now.listing} />;
    default:
      return (
        <main id="main" tabIndex={-1}>
          <header class="heading">
            <Breadcrumbs at={at} />
          </header>
          {now.kind === 'loading' ? (
            <LoadingIndicator what="files" />
          ) : (
            <Empty title={reword(now.detail)}>
              <button type="button" onClick={() => void open(at)}>
                Try again
              </button>
            </Empty>
          )}
        </main>
      );
  }
}

function Folder({ at, listing }: { readonly at: RemoteDirectory; readonly listing: Listing }) {
  const isDragOver = useSignal(false);
  const isCreating = useSignal(false);
  const refresh = (): void => {
    if (linkTo(currentDirectory.value) === linkTo(here)) void open(here);
  };
  const here = currentDirectory.value;
  const upload = (chosen: readonly PendingUpload[]): void => {
    const names = new Set(listing.entries.map(({ name }) => name));
    const replacing = chosen.filter(({ name }) => names.has(name.split('/', 1)[0] ?? ''));
    conflictingUploads.value = replacing;
    startUploads(
      chosen.filter((one) => !replacing.includes(one)),
      at,
      refresh,
    );
  };
  const drop = (event: DragEvent): void => {
    event.preventDefault();
    isDragOver.value = false;
    if (event.dataTransfer !== null) void readDroppedFiles(event.dataTransfer.items).then(upload);
  };
  const over = (event: DragEvent): void => {
    event.preventDefault();
    isDragOver.value = true;
  };
  return (
    <main
      id="main"
      tabIndex={-1}
      class={isDragOver.value ? 'files over' : 'files'}
      onDragOver={over}
      onDragLeave={() => (isDragOver.value = false)}
      onDrop={drop}
    >
      <header class="heading">
        <Breadcrumbs at={at} />
        <div class="tools">
          {account.value !== undefined && <AccountMenu {...account.value} onChoose={(login) => openAs(here, login)} />}
          <button type="button" onClick={() => (isCreating.value = true)}>
            New folder
          </button>
          <a class="button" href={sessionUrl(fileApiUrl(at, 'archive'))} download="">
            Download all
          </a>
          <UploadButton onChosen={upload} />
        </div>
      </header>
      {listing.entries.length === 0 ? (
        <Empty title="This folder is empty">
          <p>Drop files or folders here.</p>
        </Empty>
      ) : (
        <Entries at={at} listing={listing} onChanged={refresh} />
      )}
      {isCreating.value && (
        <NameDialog at={at} name="" onChanged={refresh} onClose={() => (isCreating.value = false)} />
      )}
      {conflictingUploads.value.length > 0 && (
        <Replace
          files={conflictingUploads.value}
          onReplace={() => startUploads(conflictingUploads.value, at, refresh)}
        />
      )}
    </main>
  );
}

function Breadcrumbs({ at }: { readonly at: RemoteDirectory }) {
  const names = at.folder.split('/').filter((name) => name !== '');
  const host = at.address.replace(/:22$/, '');
  return (
    <h1 class="trail">
      <a href={linkTo({ ...at, folder: '/' })}>{host}</a>
      {names.map((name, index) => (
        <>
          <i>/</i>
          <a href={linkTo({ ...at, folder: `/${names.slice(0, index + 1).join('/')}` })}>{escapeUnprintable(name)}</a>
        </>
      ))}
    </h1>
  );
}

function UploadButton({ onChosen }: { readonly onChosen: (chosen: readonly PendingUpload[]) => void }) {
  const input = useRef<HTMLInputElement>(null);
  return (
    <>
      <button type="button" class="main" onClick={() => input.current?.click()}>
        Upload
      </button>
      <input
        ref={input}
        type="file"
        multiple
        hidden
        onChange={({ currentTarget }) => {
          onChosen([...(currentTarget.files ?? [])].map((file) => ({ file, name: file.name })));
          currentTarget.value = '';
        }}
      />
    </>
  );
}

function Replace({ files, onReplace }: { readonly files: readonly PendingUpload[]; readonly onReplace: () => void }) {
  const [first] = files;
  const isOne = files.length === 1;
  const confirmation = {
    title: isOne ? `Replace ${first?.name}?` : `Replace ${files.length} files?`,
    verb: 'Replace',
    consequences: [
      `The folder already has ${isOne ? 'a file of this name' : 'files of these names'}. The upload overwrites ${isOne ? 'it' : 'them'}, which cannot be undone.`,
    ],
  };
  const answered = (isConfirmed: boolean): void => {
    if (isConfirmed) onReplace();
    conflictingUploads.value = [];
  };
  return <ConfirmDialog confirmation={confirmation} onAnswer={answered} />;
}

const KINDS = { folder: 0, file: 1, other: 1 } as const;

interface EntriesProps {
  readonly at: RemoteDirectory;
  readonly listing: Listing;
  readonly onChanged: () => void;
}

function Entries({ at, listing: { entries, isCut }, onChanged }: EntriesProps) {
  const read = useSignal('');
  const renaming = useSignal('');
  const status = useSignal({ text: '', isError: false });
  const remove = async (entry: RemoteEntry): Promise<void> => {
    if (!(await confirmDeletion(at, entry))) return;
    status.value = { text: `Deleting ${entry.name}…`, isError: false };
    status.value = await deleteEntry(at, entry).then(
      () => ({ text: `Deleted ${entry.name}.`, isError: false }),
      (error: unknown) => ({ text: `Could not delete ${entry.name}. ${errorMessage(error)}`, isError: true }),
    );
    onChanged();
  };
  const sorted = entries.toSorted(
    (a, b) => KINDS[a.kind] - KINDS[b.kind] || a.name.localeCompare(b.name, undefined, { numeric: true }),
  );
  return (
    <>
      <p class={status.value.isError ? 'file-status bad' : 'file-status dim'} aria-live="polite">
        {escapeUnprintable(status.value.text)}
      </p>
      <Table label="Files" headings={['Name', 'Size', 'Modified', { unseen: 'Actions' }]}>
        {sorted.map((entry) => (
          <Row
            key={entry.name}
            at={at}
            entry={entry}
            onRead={() => (read.value = entry.name)}
            onRename={() => (renaming.value = entry.name)}
            onDelete={() => void remove(entry)}
          />
        ))}
      </Table>
      {renaming.value !== '' && (
        <NameDialog at={at} name={renaming.value} onChanged={onChanged} onClose={() => (renaming.value = '')} />
      )}
      {read.value !== '' && (
        <Preview
          name={escapeUnprintable(read.value)}
          url={fileApiUrl(at, 'file', join(at.folder, read.value))}
          onClose={() => (read.value = '')}
        />
      )}
      {isCut && <p class="more">The folder has more than {entries.length} entries. Use a terminal to list them all.</p>}
    </>
  );
}

interface RowProps {
  readonly at: RemoteDirectory;
  readonly entry: RemoteEntry;
  readonly onRead: () => void;
  readonly onRename: () => void;
  readonly onDelete: () => void;
}

function Row({ at, entry, onRead, onRename, onDelete }: RowProps) {
  const { name, kind, bytes, modifiedMs } = entry;
  const path = join(at.folder, name);
  const text = escapeUnprintable(name);
  const file = sessionUrl(fileApiUrl(at, kind === 'folder' ? 'archive' : 'file', path));
  const dragOut = ({ dataTransfer }: DragEvent): void => {
    const saved = kind === 'folder' ? `${text}.zip` : text;
    // In Chromium, this lets the user download an entry by dragging it to the desktop.
    dataTransfer?.setData('DownloadURL', `application/octet-stream:${saved}:${new URL(file, location.href).href}`);
  };
  return (
    <tr>
      <th scope="row">
        {kind === 'folder' ? (
          <a href={linkTo({ ...at, folder: path })} onDragStart={dragOut}>
            <Icon name="folder" />
            {text}
          </a>
        ) : (
          <button
            type="button"
            class="quiet"
            disabled={kind === 'other'}
            draggable
            onDragStart={dragOut}
            onClick={onRead}
          >
            <Icon name="file" />
            {text}
          </button>
        )}
      </th>
      <td>{kind === 'file' ? formatSize(bytes) : ''}</td>
      <td class="dim">{new Date(modifiedMs).toLocaleString(undefined, { dateStyle: 'medium', timeStyle: 'short' })}</td>
      <td>
        {kind !== 'other' && (
          <a class="quiet" href={file} download="" aria-label={`Download ${text}`} title="Download">
            <Icon name="download" />
          </a>
        )}
        <button type="button" class="quiet square" aria-label={`Rename ${text}`} title="Rename" onClick={onRename}>
          <Icon name="rename" />
        </button>
        <button type="button" class="quiet square" aria-label={`Delete ${text}`} title="Delete" onClick={onDelete}>
          <Icon name="trash" />
        </button>
      </td>
    </tr>
  );
}

type FilesView =
  | { readonly kind: 'loading' }
  | Extract<FilesLogin, { readonly kind: 'login' | 'challenge' }>
  | { readonly kind: 'failed'; readonly detail: string }
  | { readonly kind: 'listed'; readonly listing: Listing };

/** The view state for the directory in the URL. */
const view = signal<FilesView>({ kind: 'loading' });

/** The account of the open file session, and the accounts that the user may choose from. */
const account = signal<{ readonly login: string; readonly logins: readonly string[] | undefined } | undefined>(
  undefined,
);
/**
 * Addresses of the nodes on which the user has switched accounts. The remembered account is ignored for these nodes.
 */
const switched = new Set<string>();

const GATEWAY_FAILED = 502;
/** Login timeout. It allows for the two dials that a login may need. */
const LOGIN_MS = 60_000;

function openAs(at: RemoteDirectory, login: string): void {
  switched.add(at.address);
  void open(at, login);
}

/** Logs in to the node if necessary and lists the directory. */
async function open(
  at: RemoteDirectory,
  login = switched.has(at.address) ? '' : lastLogin(at.address),
  input?: { readonly proof: NodeCredentials } | { readonly answers: readonly string[] },
): Promise<void> {
  try {
    const body = JSON.stringify({ login, ...input });
    const response = await apiRequest('POST', fileApiUrl(at, 'log-in'), body, AbortSignal.timeout(LOGIN_MS));
    const outcome = (await response.json()) as FilesLogin;
    if (outcome.kind !== 'open') view.value = outcome;
    else {
      account.value = { login: outcome.login, logins: outcome.logins };
      await list(at);
    }
  } catch (error) {
    const own = session.value?.proxy ?? '';
    const isGone = error instanceof RequestFailedError && error.status === GATEWAY_FAILED;
    // The root proxy in the URL is unreachable, so fall back to the root proxy that holds the session.
    if (isGone && own !== at.proxy) return navigate(linkTo({ ...at, proxy: own }));
    view.value = { kind: 'failed', detail: errorMessage(error) };
  }
}

async function list(at: RemoteDirectory): Promise<void> {
  const listing = (await (await apiRequest('GET', fileApiUrl(at, 'list'))).json()) as Listing;
  view.value = { kind: 'listed', listing };
}
