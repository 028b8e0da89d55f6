import type { Flag } from '../spec.ts'

export const GROUP: Flag = {
  flags: '--group <group>',
  help: "the app's group (default: the group that runs the app, or the group in deploy.yaml)",
}
