import { useSignal } from '@preact/signals';
import { apiRequest, session } from '../session.ts';
import { Copyable } from '../ui/copy.tsx';
import { ONCE, QueryResult, useQuery } from '../ui/query.tsx';
import { detectInstallSystem, formatInstallCommand, listArchitectures, SYSTEM_NAMES } from './commands.ts';
import type { InstallSystem } from './commands.ts';
import type { DownloadOffer, Downloads } from './messages.ts';

const SYSTEMS: readonly InstallSystem[] = ['linux', 'darwin', 'win'];

interface InstallInstructionsProps {
  readonly downloads: Downloads | undefined;
  /** The root proxy that offers `downloads`. */
  readonly proxy: string;
  /** If set, the command also joins a site with this token. */
  readonly joinToken?: string | undefined;
}

/** Shows the install command for the operating system that the user selects. */
export function InstallInstructions({ downloads, proxy, joinToken }: InstallInstructionsProps) {
  // Preselect the browser's system for a client, and Linux for an agent, which usually runs on a Linux server.
  const selected = useSignal(joinToken === undefined ? detectInstallSystem(navigator.userAgent) : 'linux');
  const system = selected.value;
  const architectures = downloads === undefined ? [] : listArchitectures(downloads, system);
  const proxyUrl = `${location.origin}/at/${proxy}`;
  return (
    <div class="fields code">
      <label>
        Operating system
        <select
          value={system}
          onChange={({ currentTarget }) => (selected.value = SYSTEMS[currentTarget.selectedIndex] ?? system)}
        >
          {SYSTEMS.map((each) => (
            <option key={each} value={each}>
              {SYSTEM_NAMES[each]}
            </option>
          ))}
        </select>
      </label>
      {downloads === undefined || architectures.length === 0 ? (
        <p class="dim">
          This server has no xylem executable for {SYSTEM_NAMES[system]}.{' '}
          {session.value?.isAdmin ? 'Take one from a release' : 'Ask your administrator for one'}, and copy it to a
          directory in the machine's PATH.
        </p>
      ) : (
        <>
          <p class="dim">
            Run this in {system === 'win' ? 'PowerShell' : 'a terminal'} on {SYSTEM_NAMES[system]} (
            {architectures.join(' or ')}):
          </p>
          <Copyable
            label={joinToken === undefined ? 'the install command' : 'the download command'}
            text={formatInstallCommand(downloads, system, { proxyUrl, joinToken })}
            autofocus={false}
          />
        </>
      )}
    </div>
  );
}

/** Fetches the downloads that the signed-in user's root proxy offers, and shows the install command. */
export function SignedInInstallInstructions({ joinToken }: { readonly joinToken?: string }) {
  const proxy = session.value?.proxy ?? '';
  const load = async () => (await (await apiRequest('GET', '/api/program')).json()) as DownloadOffer;
  return (
    <QueryResult query={useQuery([proxy], load, ONCE)} what="the install command">
      {({ downloads }) => <InstallInstructions downloads={downloads} proxy={proxy} joinToken={joinToken} />}
    </QueryResult>
  );
}
