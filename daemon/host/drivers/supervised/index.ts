// The driver for programs that fleetd runs itself, as processes or containers. runner.ts has its steps, workloads.ts
// each image's settings, instance.ts one running copy, and instances.ts the two that an app has while it starts first.
import { createBaseDriver } from '../base-driver.ts'
import type { Driver } from '../driver.ts'
import { DEFAULT_RUN, type Workload } from '../workload.ts'
import type { SupervisedInit } from './instance.ts'
import { SupervisedRunner } from './runner.ts'

export type { SupervisedInit }

/** `configured` holds the settings of a layer in fleetd.yaml. Without it, each image is a release with its own. */
export const createSupervisedDriver = (configured: Workload | undefined, init: SupervisedInit): Driver =>
  createBaseDriver(configured?.run ?? DEFAULT_RUN, init, context => new SupervisedRunner(configured, init, context))
