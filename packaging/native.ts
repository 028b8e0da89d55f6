import { resolve } from 'node:path'
import { ROOT } from './project.ts'

/**
 * Maps each Debian architecture to classic-level's native modules for it. armhf includes the ARMv6 module, because Node
 * on Raspberry Pi OS is built for ARMv6.
 */
export const ARCHITECTURES = {
  amd64: ['prebuilds/linux-x64/classic-level.node'],
  arm64: ['prebuilds/linux-arm64/classic-level.armv8.node'],
  armhf: ['prebuilds/linux-arm/classic-level.armv6.node', 'prebuilds/linux-arm/classic-level.armv7.node'],
} as const
export type Architecture = keyof typeof ARCHITECTURES

/** The paths of an architecture's native modules in the checkout. */
export const prebuilds = (architecture: Architecture): string[] =>
  ARCHITECTURES[architecture].map(path => resolve(ROOT, 'node_modules/classic-level', path))
