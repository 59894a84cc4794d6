/** Counts sequential SFTP round trips without a clock: answers are held until every request has one. */
import type { Client, SFTPWrapper } from 'ssh2';

const REQUESTS =
  /^(?:open|close|read|write|[fl]?stat|f?setstat|opendir|readdir|realpath|mkdir|rmdir|unlink|rename|ext_.*)$/;

type Call = (...parameters: unknown[]) => void;

export function countRoundTrips() {
  const handles = { open: 0, most: 0 };
  const held: (() => void)[] = [];
  let [unanswered, rounds] = [0, 0];

  function deliver(): void {
    if (unanswered > 0 || held.length === 0) return;
    rounds += 1;
    for (const answer of held.splice(0)) answer();
  }

  function intercept(sftp: SFTPWrapper, name: string): void {
    const send = (Reflect.get(sftp, name) as Call).bind(sftp);
    Reflect.set(sftp, name, (...parameters: unknown[]) => {
      const done = parameters.pop() as Call;
      send(...parameters, (...answer: unknown[]) => {
        if (!answer[0] && /^(?:open|close)/.test(name)) handles.open += name === 'close' ? -1 : 1;
        handles.most = Math.max(handles.most, handles.open);
        unanswered -= 1;
        held.push(() => done(...answer));
        setImmediate(deliver);
      });
      unanswered += 1;
    });
  }

  return {
    handles,
    /** Must be called before the client starts SFTP. */
    observe(client: Client): void {
      const start = client.sftp.bind(client);
      client.sftp = (done) =>
        start((error, sftp) => {
          for (const name of Object.getOwnPropertyNames(Object.getPrototypeOf(sftp)))
            if (REQUESTS.test(name)) intercept(sftp, name);
          done(error, sftp);
        });
    },
    async measure(run: () => Promise<unknown>): Promise<number> {
      rounds = 0;
      await run();
      return rounds;
    },
  };
}
