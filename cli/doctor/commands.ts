import type { Spec } from '../spec.ts'

export const DOCTOR: Spec = {
  usage: 'doctor',
  summary: 'Check this host and its fleet for problems, and suggest fixes',
  example: `fleetctl doctor
    exits with 0 if there is no problem, 1 if there is one, and 8 if the daemon does not answer`,
  load: async () => (await import('./index.ts')).run,
}
