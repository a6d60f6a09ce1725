import { proto } from '../../../src/codecs/index.ts';
import { RpcClient, type RpcService } from '../../../src/grpc-transport/index.ts';

/** Makes unary calls like a generated client: fields that it is not given are absent, and so is its release. */
export function generatedClient(address: string, options = {}) {
  return async (service: RpcService, method: string, fields: object) => {
    const client = new RpcClient(service, address, options);
    const request = { ...service.methods[method].requestType.decode(new Uint8Array(0)), ...fields };
    try {
      return await client.unary(method, request, { metadata: { 'flotilla-client-version': '' } });
    } finally {
      client.close();
    }
  };
}

export const eventMessage = (fields: object) => ({ ...proto.NewEvent.decode(new Uint8Array(0)), ...fields });

export const conditionMessage = (fields: object) => ({ ...proto.AppendCondition.decode(new Uint8Array(0)), ...fields });
