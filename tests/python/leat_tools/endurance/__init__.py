"""All features together on one secured cluster, for hours, under faults.

`runner` has the phases of a run. `brokers` is the cluster, `actions` disturbs it, and `resources` and `logs`
watch it. The other modules are workloads, whose records are functions of a counter (`model`)."""
