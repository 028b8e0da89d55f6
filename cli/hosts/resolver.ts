import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'

const SET_RESOLVER = '/usr/share/fleetd/set-resolver'

/** A script that enables the .fleet DNS resolver. It does nothing with older packages, which have no resolver. */
export const ENABLE_RESOLVER = `[ ! -x ${SET_RESOLVER} ] || ${SET_RESOLVER} on`

/** Enables .fleet DNS names on a host. A failure only prints a warning, since membership does not need DNS. */
export async function enableResolver(
  context: Context,
  host: { readonly name: string; enableResolver(): Promise<void> },
): Promise<void> {
  await host.enableResolver().catch((error: unknown) => {
    context.signal.throwIfAborted()
    const cause = toFleetError(error).message
    printWarnings(context, [
      plain(
        `names under .fleet will not resolve on ${host.name} (${cause}); fix that, and run "${SET_RESOLVER} on" there`,
      ),
    ])
  })
}
