import { useSignal } from '@preact/signals';
import { useEffect, useRef } from 'preact/hooks';
import { path } from '../route.ts';
import { askForSecondFactor, needsSecondFactor, sessionUrl } from '../session.ts';
import type { FixedScreen } from './fixed-screen.ts';
import type { TerminalClientMessage, TerminalServerMessage } from '@xylem/ssh/proxy/terminals/messages';
import { Explanation } from '../ui/problem.tsx';
import { localizeTimes } from '../ui/time.ts';
import { createOutputAcknowledger } from './tab.ts';

/** A read-only view of another user's session, at `/watch/p1/<code>`. */
export function WatchScreen() {
  const [, , proxy, code] = path.value.split('/');
  const element = useRef<HTMLDivElement>(null);
  const title = useSignal('');
  const note = useSignal('Connecting…');
  useEffect(() => {
    let screen: FixedScreen | undefined;
    const socket = new WebSocket(sessionUrl(`/at/${proxy}/terminals/watch/${code}`));
    socket.binaryType = 'arraybuffer';
    const say = (incoming: TerminalClientMessage): void => socket.send(JSON.stringify(incoming));
    const drawn = createOutputAcknowledger(say);
    const handleMessage = async (incoming: TerminalServerMessage): Promise<void> => {
      if (incoming.kind === 'ended') note.value = incoming.detail;
      if (incoming.kind === 'ended' && needsSecondFactor(incoming.code))
        askForSecondFactor().then(
          () => location.reload(),
          (error: Error) => (note.value = error.message),
        );
      if (incoming.kind !== 'watching' || element.current === null) return;
      const { user, login, address, columns, rows } = incoming;
      title.value = `${user} at ${login}@${address.replace(/:22$/, '')}`;
      note.value = '';
      const loaded = await import('./fixed-screen.ts');
      screen ??= new loaded.FixedScreen(element.current, columns, rows);
      screen.resize(columns, rows);
      if (incoming.isAnew) screen.clear();
    };
    // Chain the messages to keep their order while the terminal code is still loading.
    let handled = Promise.resolve();
    let written: Promise<void> | undefined;
    socket.onopen = () => say({ kind: 'start', login: '', columns: 80, rows: 24 });
    socket.onmessage = ({ data }: MessageEvent<ArrayBuffer | string>) => {
      handled = handled.then(async () => {
        if (typeof data === 'string') {
          await written;
          return handleMessage(JSON.parse(data) as TerminalServerMessage);
        }
        // Output does not wait for earlier output, because xterm.js starts each lone write with a timer.
        written = screen?.write(new Uint8Array(data)).then(() => {
          if (socket.readyState === WebSocket.OPEN) drawn(data.byteLength);
        });
      });
    };
    socket.onclose = () => (note.value ||= 'The connection was lost. Open the link again.');
    return () => {
      socket.close();
      screen?.close();
    };
  }, [proxy, code]);
  useEffect(() => {
    document.title = `${title.value || 'Shared terminal'} · Xylem`;
  }, [title.value]);
  return (
    <main id="main" tabIndex={-1} class="terminals">
      <header class="watching">
        <h1>{title.value === '' ? 'Shared terminal' : `Watching ${title.value}`}</h1>
      </header>
      <div class="text">
        <div ref={element} class="cells" />
        {note.value !== '' && (
          <p class="note" role="status">
            <Explanation of={localizeTimes(note.value)} />
          </p>
        )}
      </div>
    </main>
  );
}
