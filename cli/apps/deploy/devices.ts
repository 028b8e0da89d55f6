// Helpers for deploying to devices, where a rollout may wait weeks for offline hosts.
import type { AppHost } from '../../../protocol/index.ts'
import type { Host } from './preflight.ts'

export const areDevices = (hosts: readonly Host[]): boolean => hosts.every(({ intermittent }) => intermittent)

export const isOffline = ({ reachable, lastSeen }: AppHost): boolean => !reachable || lastSeen !== undefined

export const areDevicesWithSomeOffline = (hosts: readonly Host[]): boolean =>
  areDevices(hosts) && hosts.some(({ leftOut }) => leftOut === 'down' || leftOut === 'out-of-range')
