//! The services of a node.

use crate::auth::AuthService;
use crate::cluster::ClusterService;
use crate::files::FileService;
use crate::jobs::JobService;
use crate::live::LiveService;
use crate::sql::SqlService;
use crate::state::backup::BackupService;
use crate::state::digest::DigestService;
use crate::topics::TopicService;

/// All services.
pub struct Services {
    /// Runs SQL statements.
    pub sql: SqlService,
    /// Delivers messages and manages consumer groups.
    pub topics: TopicService,
    /// Manages accounts and tokens.
    pub auth: AuthService,
    /// Manages the members of the cluster.
    pub cluster: ClusterService,
    /// Computes digests.
    pub digest: DigestService,
    /// Serves backups.
    pub backup: BackupService,
    /// Stores and serves files.
    pub files: FileService,
    /// Serves subscriptions to rows.
    pub live: LiveService,
}

impl AsRef<SqlService> for Services {
    fn as_ref(&self) -> &SqlService {
        &self.sql
    }
}

impl AsRef<JobService> for Services {
    fn as_ref(&self) -> &JobService {
        self.sql.jobs()
    }
}

impl AsRef<TopicService> for Services {
    fn as_ref(&self) -> &TopicService {
        &self.topics
    }
}

impl AsRef<AuthService> for Services {
    fn as_ref(&self) -> &AuthService {
        &self.auth
    }
}

impl AsRef<ClusterService> for Services {
    fn as_ref(&self) -> &ClusterService {
        &self.cluster
    }
}

impl AsRef<DigestService> for Services {
    fn as_ref(&self) -> &DigestService {
        &self.digest
    }
}

impl AsRef<BackupService> for Services {
    fn as_ref(&self) -> &BackupService {
        &self.backup
    }
}

impl AsRef<FileService> for Services {
    fn as_ref(&self) -> &FileService {
        &self.files
    }
}

impl AsRef<LiveService> for Services {
    fn as_ref(&self) -> &LiveService {
        &self.live
    }
}
