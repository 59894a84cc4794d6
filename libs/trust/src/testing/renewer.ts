import { renewIdentity } from '../joining/enrolment.ts';
import { readIdentityFolder } from '../credentials/identity-directory.ts';

/** Child process that renews the identity in a directory in a loop until it is killed. */
const [, , directory = ''] = process.argv;
const { enrol } = readIdentityFolder(directory).facts;
process.send?.('renewing');
for (;;) await renewIdentity(directory, enrol);
