import { renewIdentity } from '../joining/enrolment.ts';
import { readIdentityDirectory } from '@xylem/pki';

/** Child process that renews the identity in a directory in a loop until it is killed. */
const [, , directory = ''] = process.argv;
const { enrol } = readIdentityDirectory(directory).facts;
process.send?.('renewing');
for (;;) await renewIdentity(directory, enrol);
