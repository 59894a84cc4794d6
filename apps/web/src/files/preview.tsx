import { apiRequest, sessionUrl } from '../session.ts';
import { Problem } from '../ui/problem.tsx';
import { ONCE, useQuery } from '../ui/query.tsx';
import { showDialog } from '../ui/show-dialog.tsx';

const MAX_PREVIEW_BYTES = 262_144;
const PREVIEW_MS = 60_000;
const NO_TEXT = { note: 'This is not a text file.' };

/** Previews the start of a text file, and offers other files for download. */
export function showPreview(name: string, url: string): void {
  void showDialog(name, () => <Preview name={name} url={url} />);
}

function Preview({ name, url }: { readonly name: string; readonly url: string }) {
  const { value, error } = useQuery([url], () => readText(url), ONCE);
  const { text, note = error.value ? '' : 'Loading…' } = value.value ?? {};
  return (
    <>
      <Problem of={error.value} />
      {text !== undefined && (
        <pre tabIndex={0} aria-label={`Text of ${name}`}>
          {text}
        </pre>
      )}
      <footer class="choice">
        <p class="dim" role="status">
          {note}
        </p>
        <a class="button" href={sessionUrl(url)} download="">
          Download
        </a>
      </footer>
    </>
  );
}

async function readText(url: string): Promise<{ readonly text?: string; readonly note: string }> {
  const { body } = await apiRequest('GET', url, undefined, AbortSignal.timeout(PREVIEW_MS));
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
  try {
    // The preview may end in the middle of a UTF-8 sequence.
    const text = new TextDecoder('utf-8', { fatal: true }).decode(all, { stream: true });
    return all.includes(0) ? NO_TEXT : { text, note: isWhole ? '' : 'Only the beginning is shown.' };
  } catch {
    return NO_TEXT;
  }
}
