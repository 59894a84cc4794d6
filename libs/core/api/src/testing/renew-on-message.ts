import { renewIdentity } from '../joining/enrolment.ts';
import { readIdentityDirectory } from '@xylem/pki';

/** Child process that renews the identity in a directory once per message and reports the outcome. */
const [, , directory = ''] = process.argv;
const { enrol } = readIdentityDirectory(directory).facts;
process.on('message', () => {
  void renewIdentity(directory, enrol).then(
    () => process.send?.('renewed'),
    (error: unknown) => process.send?.(String(error)),
  );
});
process.send?.('ready');
