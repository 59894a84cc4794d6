/** Calls `stop` once when standard input closes, which means that the parent process has exited. */
export function onParentExit(stop: () => void): void {
  let stopped = false;
  const end = (): void => {
    if (!stopped) stop();
    stopped = true;
  };
  process.stdin.on('end', end);
  process.stdin.on('error', end);
  process.stdin.resume();
}
