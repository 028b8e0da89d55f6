// Gives a host what apps need besides fleetd. A host without a mirror can still run programs on its own network, so a
// step that the user did not ask for only warns when it fails.
import { toFleetError } from '../../protocol/errors.ts'
import type { Context } from '../context.ts'
import { plain } from '../output/text.ts'
import { printWarnings } from '../output/warnings.ts'
import type { Host } from './host.ts'
import { SET_RESOLVER } from './scripts.ts'
import type { EngineName } from './software.ts'

export interface EquipOptions {
  readonly resolver?: boolean
  /** False with --no-engine. */
  readonly engine?: EngineName | false
}

/** An existing member is changed only with --engine. */
export async function equip(
  context: Context,
  { host, isNew }: { readonly host: Host; readonly isNew: boolean },
  { engine, resolver }: EquipOptions,
  say: (text: string) => void,
): Promise<void> {
  const attempt = (step: Promise<void>, warning: (cause: string) => string): Promise<void> =>
    step.catch((error: unknown) => {
      context.signal.throwIfAborted()
      printWarnings(context, [plain(warning(toFleetError(error).message))])
    })
  if (engine) await host.installEngine(engine, say)
  else if (isNew && engine === undefined)
    await attempt(
      host.installEngine(undefined, say),
      cause => `${host.name} cannot run containers: ${cause}, or add the host again with --engine`,
    )
  if (isNew || engine)
    await attempt(
      host.installNetworkTools(say),
      cause => `${host.name} cannot run apps on the private network: ${cause}`,
    )
  if (isNew || engine) await attempt(host.installRestic(say), cause => `${host.name} cannot take snapshots: ${cause}`)
  // This comes before the host joins, so that even its first containers use the resolver.
  if (isNew && resolver !== false)
    await attempt(
      host.enableResolver(),
      cause =>
        `names under .fleet will not resolve on ${host.name} (${cause}); fix that, and run "${SET_RESOLVER} on" there`,
    )
}
