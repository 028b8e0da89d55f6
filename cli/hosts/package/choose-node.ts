import { FleetError } from '../../../protocol/errors.ts'
import type { Context } from '../../context.ts'
import { plain } from '../../output/text.ts'
import { printWarnings } from '../../output/warnings.ts'
import type { Architecture } from './architectures.ts'
import { compareVersions } from './depends.ts'
import type { Elf } from './elf.ts'
import { endOfLifeNotice } from './end-of-life.ts'
import { OFFICIAL_BUILDS, officialNode } from './official-node.ts'
import { OLDEST_NODE, type Runtime, readRuntime } from './runtime.ts'

/** What is known of the hosts that a Node must run on. */
export interface Platform {
  readonly architecture: Architecture
  /** The newest symbol versions of their C and C++ libraries, such as `GLIBC_2.36`. */
  readonly versions: readonly string[]
}

/** What every supported host has, or gets with libstdc++: the symbol versions of glibc 2.28 and GCC 8. */
const OLDEST_VERSIONS = ['GLIBC_2.28', 'GLIBCXX_3.4.25', 'CXXABI_1.3.11']

/** Returns why a binary would not run on the platform, or undefined if it would. */
export function misfit({ versions }: Elf, platform: Platform): string | undefined {
  const familyOf = (version: string): string | undefined => /^(GLIBC|GLIBCXX|CXXABI)_\d/.exec(version)?.[1]
  const provided = [...OLDEST_VERSIONS, ...platform.versions]
  const isMet = (needed: string): boolean =>
    provided.some(each => familyOf(each) === familyOf(needed) && compareVersions(each, needed) >= 0)
  const unmet = versions.filter(needed => familyOf(needed) !== undefined && !isMet(needed))
  return unmet.length === 0 ? undefined : `it needs ${unmet.sort(compareVersions).at(-1)}, which a host may not have`
}

/** Returns the Node that runs fleetctl if it fits the platform, and otherwise the official build. */
export async function chooseNode(context: Context, platform: Platform): Promise<Runtime> {
  const own = ownNode(platform)
  if (own instanceof Error) {
    const build = OFFICIAL_BUILDS[platform.architecture]
    if (build === undefined)
      throw new FleetError(
        'refused',
        `Node ${OLDEST_NODE} has no official build for ${platform.architecture}; build a package with "npm run package:deb -- --node FILE" or package:tar, and pass its path`,
      )
    if (!context.json)
      context.say(plain(`using the official Node ${build.version} instead of this computer's, because ${own.message}`))
    return officialNode(build, context.terminal.env, context.signal)
  }
  const notice = endOfLifeNotice(own.version, new Date())
  if (notice !== undefined && !context.json)
    printWarnings(context, [`${notice}; run fleetctl with a current LTS release, and hosts get that one`])
  return own
}

function ownNode(platform: Platform): Runtime | Error {
  try {
    const runtime = readRuntime(process.execPath, platform.architecture)
    const reason = misfit(runtime.elf, platform)
    return reason === undefined ? runtime : new Error(reason)
  } catch (error) {
    return error as Error
  }
}
