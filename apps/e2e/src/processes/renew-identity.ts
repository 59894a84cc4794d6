/** Renews the identity in a directory at an enrolment address, and prints whether the registry agreed. */
import { EnrolmentError, renewIdentity } from '@xylem/api';

const [directory = '', address = ''] = process.argv.slice(2);
const [host = '', port] = address.split(':');
try {
  await renewIdentity(directory, [{ host, port: Number(port) }]);
  console.log('renewed');
} catch (error) {
  if (!(error instanceof EnrolmentError) || error.stage !== 'answer') throw error;
  if (!error.final && error.code !== 'approval-pending') throw error;
  console.log(`refused ${error.message}`);
}
