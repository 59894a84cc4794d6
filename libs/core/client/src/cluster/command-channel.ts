import { reportUnconfirmedChange } from '@xylem/base';
import { GrpcChannel, explainUnanswered } from '@xylem/grpc';

/** The channel of a command. It reports what is uncertain about a change. */
export class CommandChannel extends GrpcChannel {
  override async unary<Request, Response>(
    ...call: Parameters<typeof GrpcChannel.prototype.unary<Request, Response>>
  ): Promise<Response> {
    const [{ path }, request] = call;
    try {
      return reportUnconfirmedChange(await super.unary(...call));
    } catch (error) {
      throw explainUnanswered(error, path, request);
    }
  }
}
