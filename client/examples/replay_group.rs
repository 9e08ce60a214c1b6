use std::time::{Duration, SystemTime};

use leat_client::{Admin, Error, GroupReset, Start};

#[tokio::main]
async fn main() -> Result<(), Error> {
    let bootstrap = std::env::args().nth(1).unwrap_or("localhost:9092".to_owned());
    let since_1970 = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let hour_ago = since_1970.saturating_sub(Duration::from_secs(3600)).as_millis() as i64;

    let admin = Admin::builder().bootstrap(bootstrap).build().await?;
    // This fails while the group has members. Once they start again, they read the last hour.
    let reset = GroupReset::to(Start::Timestamp(hour_ago)).topic("orders");
    for change in admin.reset_group("billing", reset).await? {
        println!("{} resumes at offset {}", change.partition, change.to);
    }
    Ok(())
}
