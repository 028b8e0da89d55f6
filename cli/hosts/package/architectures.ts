/**
 * The architectures that have packages, by their Debian names. `machine` is ELF's e_machine, `node` is Node's name, and
 * `prebuilds` are classic-level's native modules. armhf includes the ARMv6 module, because Node on Raspberry Pi OS is
 * built for ARMv6.
 */
export const ARCHITECTURES = {
  amd64: { machine: 62, node: 'x64', prebuilds: ['linux-x64/classic-level.node'] },
  arm64: { machine: 183, node: 'arm64', prebuilds: ['linux-arm64/classic-level.armv8.node'] },
  armhf: {
    machine: 40,
    node: 'arm',
    prebuilds: ['linux-arm/classic-level.armv6.node', 'linux-arm/classic-level.armv7.node'],
  },
} as const
export type Architecture = keyof typeof ARCHITECTURES

export const ARCHITECTURE_NAMES = Object.keys(ARCHITECTURES) as readonly Architecture[]

export const isArchitecture = (name: string): name is Architecture => Object.hasOwn(ARCHITECTURES, name)

/** Converts Node's name of an architecture to Debian's. */
export const fromNodeArchitecture = (name: string): Architecture | undefined =>
  ARCHITECTURE_NAMES.find(each => ARCHITECTURES[each].node === name)

/** The paths of an architecture's native modules, in a checkout or a build. */
export const prebuildsOf = (architecture: Architecture): string[] =>
  ARCHITECTURES[architecture].prebuilds.map(path => `node_modules/classic-level/prebuilds/${path}`)
