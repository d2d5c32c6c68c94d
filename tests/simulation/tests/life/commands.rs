//! Operations on stores, with the library calls of `tidemark retain`, `forget`, `rebuild`, `verify`, `backup`, `restore` and `move`.

use crate::life::Checked;
use crate::life::calendar::{DAY, HOUR, SECOND, floor};
use crate::life::cluster::{new_store, open};
use crate::life::doors::text;
use crate::life::model::Model;
use crate::life::operations::Life;
use crate::life::settings::{calendars, shards};
use crate::life::traffic::{SITES, VISITORS};
use std::sync::Arc;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::erasures;
use tidemark_history::jobs::forget::ForgetRequest;
use tidemark_history::jobs::verify::Verifier;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::retention::GARBAGE_AFTER;
use tidemark_history::store::Store;
use tidemark_history::store::faults::FaultyStore;
use tidemark_history::transfer::backup::Backups;
use tidemark_history::transfer::relocation::move_store;
use tidemark_history::transfer::{RetryingStore, TransferError};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::events::event::visitor_hash;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_simulation::HostContext;

/// Backup, with the model of its moment.
pub(crate) struct Backup {
    time: EventTime,
    pub(crate) model: Model,
}

/// Store of a region with the settings of a command.
struct Command {
    store: Store,
    settings: JobSettings,
}

impl Command {
    async fn catalog(&self, host: &HostContext) -> Checked<Arc<Catalog>> {
        Ok(Arc::new(
            Catalog::load(self.store.clone(), CatalogSettings::new(host.seed())).await.map_err(text)?,
        ))
    }

    async fn job_context(&self, host: &HostContext) -> Checked<JobContext> {
        Ok(JobContext::new(
            self.store.clone(),
            self.catalog(host).await?,
            self.settings.clone(),
            host.clock(),
        ))
    }
}

impl Life<'_> {
    fn command(&mut self, region: usize) -> Command {
        let shared = self.cluster.shared;
        let settings = JobSettings::new(shards(), NodeId::new("command").unwrap(), self.dice.seed());
        let settings =
            JobSettings { calendars: calendars(shared.zone), old_events: shared.old_events(), ..settings };
        Command { store: open(&self.cluster.regions[region].store), settings }
    }

    pub(crate) fn any_region(&mut self) -> usize {
        self.dice.index(self.cluster.regions.len())
    }

    pub(crate) fn retain(&mut self) -> Checked {
        let command = self.command(0);
        let retention = self.cluster.nodes[0].settings.retention();
        self.cluster.run(|host| async move {
            let context = command.job_context(&host).await?;
            jobs::expire(&context, &retention).await.map_err(text)?;
            jobs::merge_months(&context, &retention).await.map_err(text)?;
            jobs::collect_garbage(&context, GARBAGE_AFTER).await.map(drop).map_err(text)
        })
    }

    pub(crate) fn forget(&mut self) -> Checked {
        self.cluster.commit()?;
        let site = self.dice.pick(&SITES);
        let visitor = self.dice.pick(&VISITORS);
        let region = self.any_region();
        self.cluster.note(format!("  forget {visitor} of {site} in region {region}"));
        let now = self.cluster.now();
        let command = self.command(region);
        let has_regions = self.cluster.regions.len() > 1;
        let request = ForgetRequest {
            site: site.to_owned(),
            visitor: visitor_hash(visitor.as_bytes()),
            dry_run: false,
        };
        self.cluster.run(|host| async move {
            if has_regions {
                let erasure = v1::Erasure {
                    id: host.seed(),
                    site: site.to_owned(),
                    visitor_hash: request.visitor,
                    time_ms: now,
                };
                erasures::write(&command.store, &erasure).await.map_err(text)?;
            }
            jobs::forget(&command.job_context(&host).await?, &request).await.map(drop).map_err(text)
        })?;
        self.model.forget(site, visitor, now);
        if has_regions {
            // Regions repeat the request for events that were on their way. New events of the visitor would be forgotten too.
            for _ in 0..3 {
                self.cluster.wait(10 * SECOND);
                self.pass(HOUR);
            }
        }
        Ok(())
    }

    /// Rebuilds yesterday and today, which have their raw events with any retention.
    pub(crate) fn rebuild(&mut self) -> Checked {
        self.cluster.commit()?;
        let region = self.any_region();
        let site = self.dice.pick(&[None, Some(SITES[0])]);
        self.cluster.note(format!("  rebuild {site:?} in region {region}"));
        let from = floor(self.cluster.now(), DAY) - DAY;
        let command = self.command(region);
        let schema = self.cluster.shared.schema();
        self.cluster.run(|host| async move {
            let context = command.job_context(&host).await?;
            jobs::rebuild(&context, site, bucket(from), bucket(from + 2 * DAY), &schema)
                .await
                .map(drop)
                .map_err(text)
        })
    }

    pub(crate) fn verify(&mut self, region: usize) -> Checked {
        let command = self.command(region);
        let end = self.cluster.now() + DAY;
        self.cluster.run(|host| async move {
            let verifier =
                Verifier::new(command.store.clone(), command.catalog(&host).await?, &command.settings);
            let report = verifier.verify(bucket(0), bucket(end)).await.map_err(text)?;
            if report.is_equal() { Ok(()) } else { Err(format!("verify finds {:?}", report.differences)) }
        })
    }

    pub(crate) fn back_up(&mut self) -> Checked {
        self.cluster.commit()?;
        self.backup = Some(Backup { time: self.take_backup(0)?, model: self.model.clone() });
        Ok(())
    }

    pub(crate) fn go_back(&mut self) -> Checked {
        // Another region would bring the later events back.
        let Some(backup) = self.backup.take().filter(|_| self.cluster.regions.len() == 1) else {
            return self.back_up();
        };
        self.cluster.kill_nodes();
        self.restore(0, backup.time)?;
        let hosts: Vec<_> = self.cluster.nodes.iter().map(|node| node.machine.host).collect();
        self.cluster.world.kill(self.cluster.edge.host);
        for host in hosts.into_iter().chain([self.cluster.edge.host]) {
            self.cluster.world.erase(host);
        }
        self.model = backup.model;
        self.posts.clear();
        self.cluster.restart_coordinators();
        self.cluster.restart_edge();
        self.cluster.start_nodes()
    }

    pub(crate) fn replace_store(&mut self) -> Checked {
        let region = self.any_region();
        self.cluster.kill_nodes();
        let time = self.take_backup(region)?;
        self.restore(region, time)?;
        self.cluster.start_nodes()
    }

    pub(crate) fn move_store(&mut self) -> Checked {
        let region = self.any_region();
        self.cluster.note(format!("  move the store of region {region}"));
        let new = new_store(&mut self.cluster.world);
        let target = retrying(&new);
        let source = retrying(&std::mem::replace(&mut self.cluster.regions[region].store, new));
        copy(move_store(&source, &target))?;
        self.post_in_trouble()?;
        for node in 0..self.cluster.nodes.len() {
            if self.cluster.nodes[node].region == region {
                self.cluster.restart_node(node, &mut self.dice)?;
            }
        }
        Ok(())
    }

    fn take_backup(&mut self, region: usize) -> Checked<EventTime> {
        self.cluster.note(format!("  back up region {region}"));
        let backups = Backups::at(retrying(&self.cluster.regions[region].backups));
        let source = retrying(&self.cluster.regions[region].store);
        let clock = self.cluster.run(|host| async move { Ok(host.clock()) })?;
        Ok(copy(backups.take(&source, &*clock))?.time)
    }

    /// Restores a backup into a new store, which the nodes of the region use from their next start on.
    fn restore(&mut self, region: usize, time: EventTime) -> Checked {
        self.cluster.note(format!("  restore the backup of {time}"));
        self.cluster.regions[region].store = new_store(&mut self.cluster.world);
        let backups = Backups::at(retrying(&self.cluster.regions[region].backups));
        let target = retrying(&self.cluster.regions[region].store);
        // The model knows what is lost. With a gap, all later answers would be partial, and none would be compared.
        copy(backups.restore(time, &target, EventTime::EPOCH)).map(drop)
    }
}

/// Runs a transfer while the world stands still. Its future is not `Send`, so no host can run it.
fn copy<T>(transfer: impl Future<Output = Result<T, TransferError>>) -> Checked<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(transfer).map_err(text)
}

fn retrying(store: &FaultyStore) -> RetryingStore {
    RetryingStore::new(open(store), CatalogSettings::new(0))
}

fn bucket(time: i64) -> BucketStart {
    BucketStart::containing(EventTime::from_unix_ms(time))
}
