import type { Http2Session } from 'node:http2';
import { HTTP2_SERVER_OPTIONS } from '@xylem/http-proxy';

export const MIN_WINDOW_BYTES = 65_536;
const MAX_WINDOW_BYTES = 8 * 1_048_576;
/** Node returns this credit as data arrives, so it bounds only what is in flight. */
export const SESSION_WINDOW_BYTES = MAX_WINDOW_BYTES;

/**
 * The flow control window of every stream of one HTTP/2 session.
 *
 * Shrinking it during an upload can end the session: Chromium acknowledges the change ahead of the data that it has
 * already queued, and nghttp2 takes that data for a violation. So the session's credit is withheld first, and the window
 * shrinks once the client has used the credit up.
 */
export class StreamWindow {
  bytes = HTTP2_SERVER_OPTIONS.settings.initialWindowSize;
  readonly #session: Http2Session;
  #sessionBytes = SESSION_WINDOW_BYTES;
  #isWithholding = false;

  constructor(session: Http2Session) {
    this.#session = session;
  }

  /**
   * Moves towards a window for which half of an upload's free memory is enough. The window shrinks only once it no longer
   * fits. Call it repeatedly while the session has uploads. Returns whether the window has settled.
   */
  fit(freeBytes: number, mayGrow: boolean): boolean {
    const session = this.#session;
    if (session.destroyed || session.pendingSettingsAck) return false;
    const fitting = Math.min(MAX_WINDOW_BYTES, 2 ** Math.floor(Math.log2(Math.max(MIN_WINDOW_BYTES, freeBytes / 2))));
    const isTooLarge = this.bytes > Math.max(freeBytes, MIN_WINDOW_BYTES);
    if (!this.#isWithholding) {
      this.#isWithholding = isTooLarge;
      if (isTooLarge) session.setLocalWindowSize(0);
      else if (mayGrow && fitting > this.bytes) this.#announce(fitting);
    } else if (!isTooLarge || session.state.localWindowSize === 0) {
      if (isTooLarge) this.#announce(fitting);
      this.#isWithholding = false;
      // nghttp2 announces only growth beyond the earlier size. The byte that this lets in releases the withheld credit.
      this.#sessionBytes += 1;
      session.setLocalWindowSize(this.#sessionBytes);
    }
    return this.bytes <= freeBytes;
  }

  #announce(bytes: number): void {
    this.bytes = bytes;
    this.#session.settings({ initialWindowSize: bytes });
  }
}
