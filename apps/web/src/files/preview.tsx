import { useSignal } from '@preact/signals';
import { useEffect } from 'preact/hooks';
import { errorMessage } from '@xylem/base';
import { apiRequest, sessionUrl } from '../session.ts';
import { Dialog } from '../ui/dialog.tsx';
import { reword } from '../ui/reword.ts';

interface PreviewProps {
  readonly name: string;
  readonly url: string;
  readonly onClose: () => void;
}

const MAX_PREVIEW_BYTES = 262_144;

/** Previews the start of a text file, and offers other files for download. */
export function Preview({ name, url, onClose }: PreviewProps) {
  const text = useSignal<string | undefined>(undefined);
  const note = useSignal('Loading…');
  useEffect(() => {
    const gone = new AbortController();
    readText(url, gone.signal).then(
      (read) => {
        text.value = read?.text;
        note.value =
          read === undefined ? 'This is not a text file.' : read.isWhole ? '' : 'Only the beginning is shown.';
      },
      (error: unknown) => (note.value = errorMessage(error)),
    );
    return () => gone.abort();
  }, [url]);
  return (
    <Dialog title={name} onClose={onClose}>
      {text.value !== undefined && (
        <pre tabIndex={0} aria-label={`Text of ${name}`}>
          {text}
        </pre>
      )}
      <footer class="choice">
        <p class="dim" role="status">
          {reword(note.value)}
        </p>
        <a class="button" href={sessionUrl(url)} download="">
          Download
        </a>
      </footer>
    </Dialog>
  );
}

/** Returns undefined if the file is not text. */
async function readText(url: string, until: AbortSignal) {
  const { body } = await apiRequest('GET', url, undefined, until);
  const reader = body?.getReader();
  const pieces: Uint8Array<ArrayBuffer>[] = [];
  let [bytes, isWhole] = [0, false];
  while (reader !== undefined && !isWhole && bytes < MAX_PREVIEW_BYTES) {
    const { value, done } = await reader.read();
    isWhole = done;
    if (value === undefined) continue;
    pieces.push(value);
    bytes += value.length;
  }
  await reader?.cancel();
  const all = new Uint8Array(await new Blob(pieces).arrayBuffer());
  if (all.includes(0)) return undefined;
  try {
    // The preview may end in the middle of a UTF-8 sequence.
    return { text: new TextDecoder('utf-8', { fatal: true }).decode(all, { stream: true }), isWhole };
  } catch {
    return undefined;
  }
}
