import { useSignal } from '@preact/signals';
import { escapeUnprintable } from '@xylem/base';
import type { Listing, RemoteEntry, FilesLogin } from '@xylem/ssh/proxy/files/messages';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import { formatSize } from '../connections/rates.ts';
import { sessionUrl, apiRequest, session } from '../session.ts';
import { AccountMenu } from '../terminals/account-menu.tsx';
import { ChallengeForm } from '../terminals/challenge-form.tsx';
import { LoginForm } from '../terminals/login-form.tsx';
import { lastLogin, rememberLogin } from '../terminals/logins.ts';
import type { NodeCredentials } from '../terminals/tab.ts';
import { useFailure } from '../ui/action.ts';
import { Icon } from '../ui/icon.tsx';
import { PagedTable } from '../ui/paged-table.tsx';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { Empty, LoadingIndicator } from '../ui/screen.tsx';
import { Search } from '../ui/search.tsx';
import { formatDateTime } from '../ui/time.ts';
import { askForName, confirmDeletion, deleteEntry, fetchListing, uploadFiles } from './changes.tsx';
import { join, linkTo, currentDirectory, fileApiUrl, formatHost } from './location.ts';
import type { RemoteDirectory } from './location.ts';
import { showPreview } from './preview.tsx';
import { readDroppedFiles } from './uploads.ts';
import type { PendingUpload } from './uploads.ts';
import './files.css';

/** Login timeout. It allows for the two dials that a login may need. */
const LOGIN_MS = 60_000;
/** A listing refreshes after a change and when the tab is shown. A timer would keep the SSH connection open for ever. */
const LISTING_PAUSE_MS = 86_400_000;

type LoginAttempt = { readonly login: string; readonly proof?: NodeCredentials; readonly answers?: readonly string[] };

export function FilesScreen() {
  const at = currentDirectory.value;
  const { address } = at;
  const attempt = useSignal<LoginAttempt>({ login: lastLogin(address, sessionStorage) || lastLogin(address) });
  const { value, error } = useQuery([attempt.value], () => logIn(at, attempt.value), ONCE);
  const outcome = value.value;
  const openAs = (login: string): void => void (attempt.value = { login });
  useEffect(() => {
    document.title = `${formatHost(address)} · Files · Xylem`;
    if (outcome?.kind === 'open') rememberLogin(address, outcome.login, sessionStorage);
  }, [outcome]);
  if (outcome?.kind === 'open') return <Folder asked={at} account={outcome} onLogIn={openAs} />;
  return (
    <main id="main" tabIndex={-1}>
      {outcome?.kind === 'login' ? (
        <LoginForm {...outcome} address={address} onLogin={(login, proof) => (attempt.value = { login, proof })} />
      ) : outcome?.kind === 'challenge' ? (
        <ChallengeForm
          {...outcome}
          address={address}
          onAnswer={(answers) => (attempt.value = { login: '', answers })}
        />
      ) : (
        <>
          <header class="heading">
            <Breadcrumbs at={at} />
          </header>
          <Failure error={error.value} onRetry={() => openAs(attempt.value.login)} />
          {error.value !== undefined && attempt.value.login !== '' && (
            <button type="button" class="quiet" onClick={() => openAs('')}>
              Use the default account instead of {attempt.value.login}
            </button>
          )}
          {error.value === undefined && <LoadingIndicator what="files" />}
        </>
      )}
    </main>
  );
}

async function logIn(at: RemoteDirectory, attempt: LoginAttempt): Promise<FilesLogin> {
  const url = fileApiUrl(at, 'log-in');
  const response = await apiRequest('POST', url, JSON.stringify(attempt), AbortSignal.timeout(LOGIN_MS));
  return (await response.json()) as FilesLogin;
}

function Failure({ error, onRetry }: { readonly error: unknown; readonly onRetry: () => void }) {
  if (error === undefined) return null;
  return (
    <Empty title="This folder cannot be listed">
      <Problem of={error} />
      <button type="button" onClick={onRetry}>
        Try again
      </button>
    </Empty>
  );
}

interface FolderProps {
  readonly asked: RemoteDirectory;
  readonly account: Extract<FilesLogin, { readonly kind: 'open' }>;
  readonly onLogIn: (login: string) => void;
}

function Folder({ asked, account: { login, logins }, onLogIn }: FolderProps) {
  // Download links name the session's root proxy.
  const query = useQuery([login, session.value?.proxy], () => fetchListing({ ...asked, login }), LISTING_PAUSE_MS);
  const listing = query.value.value;
  const at = { ...asked, login, folder: listing?.path ?? asked.folder };
  const isDragOver = useSignal(false);
  const [problem, report] = useFailure();
  const upload = (chosen: Promise<readonly PendingUpload[]>): void => {
    report(undefined);
    uploadFiles(at, chosen).catch(report);
  };
  const drag = (event: DragEvent): void => {
    event.preventDefault();
    isDragOver.value = event.type === 'dragover';
    if (event.type === 'drop' && listing && event.dataTransfer) upload(readDroppedFiles(event.dataTransfer.items));
  };
  const classes = isDragOver.value ? 'files over' : 'files';
  return (
    <main id="main" tabIndex={-1} class={classes} onDragOver={drag} onDragLeave={drag} onDrop={drag}>
      <header class="heading">
        <Breadcrumbs at={at} />
        <p>as {login}</p>
        <div class="tools">
          <AccountMenu login={login} logins={logins} onChoose={onLogIn} />
          {listing && (
            <>
              <button type="button" onClick={() => askForName(at)}>
                New folder
              </button>
              <a class="button" href={sessionUrl(fileApiUrl(at, 'archive'))} download="">
                Download all
              </a>
              <UploadButton onChosen={(files) => upload(Promise.resolve(files))} />
            </>
          )}
        </div>
      </header>
      <Problem of={problem} />
      <Failure error={query.error.value} onRetry={() => onLogIn(login)} />
      {listing ? <Entries at={at} listing={listing} /> : !query.error.value && <LoadingIndicator what="files" />}
    </main>
  );
}

function Breadcrumbs({ at }: { readonly at: RemoteDirectory }) {
  const names = at.folder.split('/').filter((name) => name !== '');
  return (
    <h1 class="trail">
      <a href={linkTo({ ...at, folder: '/' })}>{formatHost(at.address)}</a>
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

const KINDS = { folder: 0, file: 1, other: 1 } as const;
const NAME_ORDER = new Intl.Collator(undefined, { numeric: true });
const HEADINGS = ['Name', 'Size', 'Modified', { unseen: 'Actions' }];
const PAGE_SIZE = 100;

function Entries({ at, listing: { entries, isCut } }: { readonly at: RemoteDirectory; readonly listing: Listing }) {
  const [status, search] = [useSignal(''), useSignal('')];
  const [problem, report] = useFailure();
  const remove = async (entry: RemoteEntry): Promise<void> => {
    if (!(await confirmDeletion(at, entry))) return;
    status.value = `Deleting ${entry.name}…`;
    report(undefined);
    const failure = await deleteEntry(at, entry).catch((error: unknown) => error);
    report(failure);
    status.value = `${failure === undefined ? 'Deleted' : 'Could not delete'} ${entry.name}.`;
  };
  const sorted = useMemo(
    () => entries.toSorted((a, b) => KINDS[a.kind] - KINDS[b.kind] || NAME_ORDER.compare(a.name, b.name)),
    [entries],
  );
  const text = search.value.trim().toLowerCase();
  const found = sorted.filter(({ name }) => name.toLowerCase().includes(text));
  return (
    <>
      {(entries.length > PAGE_SIZE || search.value !== '') && <Search label="Search this folder" text={search} />}
      <p class="file-status dim" aria-live="polite">
        {escapeUnprintable(status.value)}
      </p>
      <Problem of={problem} />
      {entries.length === 0 ? (
        <Empty title="This folder is empty">
          <p>Drop files or folders here.</p>
        </Empty>
      ) : found.length === 0 ? (
        <Empty title={`No names match “${search.value}”`}> </Empty>
      ) : (
        <PagedTable key={text} label="Files" kind="" headings={HEADINGS} items={found} size={PAGE_SIZE}>
          {(entry) => <Row key={entry.name} at={at} entry={entry} onDelete={() => void remove(entry)} />}
        </PagedTable>
      )}
      {isCut && <p class="more">The folder has more than {entries.length} entries. Use a terminal to list them all.</p>}
    </>
  );
}

interface RowProps {
  readonly at: RemoteDirectory;
  readonly entry: RemoteEntry;
  readonly onDelete: () => void;
}

function Row({ at, entry, onDelete }: RowProps) {
  const { name, kind, isLink, bytes, modifiedMs } = entry;
  const text = escapeUnprintable(name);
  const url = fileApiUrl(at, kind === 'folder' ? 'archive' : 'file', name);
  const file = sessionUrl(url);
  const onRename = (): void => askForName(at, name);
  const dragOut = ({ dataTransfer }: DragEvent): void => {
    const saved = kind === 'folder' ? `${text}.zip` : text;
    // In Chromium, this lets the user download an entry by dragging it to the desktop.
    dataTransfer?.setData('DownloadURL', `application/octet-stream:${saved}:${new URL(file, location.href).href}`);
  };
  return (
    <tr>
      <th scope="row">
        {kind === 'folder' ? (
          <a href={linkTo({ ...at, folder: join(at.folder, name) })} onDragStart={dragOut}>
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
            onClick={() => showPreview(text, url)}
          >
            <Icon name="file" />
            {text}
          </button>
        )}
      </th>
      <td>{[isLink && 'Link', kind === 'file' && formatSize(bytes)].filter(Boolean).join(', ')}</td>
      <td class="dim">{formatDateTime(modifiedMs)}</td>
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
