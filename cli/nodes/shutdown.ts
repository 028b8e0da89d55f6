import { FleetError, toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'

/** Exits with 1 if a drain hook failed or a program could not be stopped. The daemon stops in either case. */
export async function shutdown(context: Context): Promise<number> {
  const { client } = context
  // Unlike the stream, this has a time limit, so a daemon that hangs cannot hold up the host's shutdown.
  const { version } = await client.call('GET /v1/version')
  const result = await client
    .stream('POST /v1/shutdown', {}, ({ step }) => context.hint(plain(step)))
    .catch((error: unknown) => {
      if (toFleetError(error).code !== 'not-found') throw error
      throw new FleetError(
        'refused',
        `the running fleetd ${version} is too old to shut down; restart it after the upgrade, or use "fleetctl node drain"`,
      )
    })
  for (const problem of result.problems) context.terminal.stderr.write(plain(`fleetctl: shutdown: ${problem}`) + '\n')
  context.show(result, () => 'this host is out of service and its daemon is stopping; start fleetd to serve again')
  return result.problems.length === 0 ? 0 : 1
}
