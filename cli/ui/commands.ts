import type { Spec } from '../spec.ts'

export const UI: readonly Spec[] = []
